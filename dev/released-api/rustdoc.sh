#!/usr/bin/env bash
# Runs rustdoc with unstable options enabled, which JSON output needs. Cargo must not see RUSTC_BOOTSTRAP: some build scripts
# react to it, so cargo would rebuild the dependencies.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
