#!/bin/sh
# A RUSTC_WORKSPACE_WRAPPER that lints each crate while it compiles it. `cargo clippy` would check all dependencies a second time.
exec clippy-driver "$@" -D warnings
