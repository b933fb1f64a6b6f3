#!/usr/bin/env bash
# A RUSTC_WORKSPACE_WRAPPER that lints each crate while it compiles it. `cargo clippy` would check all dependencies a second time.
arguments=("$@")
# No test runs a benchmark, so its code is not generated.
if [[ $* = *" "*/benches/*.rs" "* ]]; then arguments=("${@/#--emit=dep-info,link/--emit=dep-info,metadata}"); fi
# The tests start thousands of programs. At a fixed address, the server need not apply half a million relocations first.
if [[ $* = *" --test "* || $* = *" --crate-type bin "* ]]; then arguments+=(-C relocation-model=static); fi
exec clippy-driver "${arguments[@]}" -D warnings
