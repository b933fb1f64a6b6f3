# Linters and tests on Linux, and a build with the oldest supported Rust; on macOS, the demo and the packages of the quick start.
name: ci
on: [push, pull_request]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      # Pinned, because each Rust release adds lints and clippy's warnings are errors.
      RUSTUP_TOOLCHAIN: 1.95.0
    steps:
      - uses: actions/checkout@v4
        with:
          # Some tests read files of earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: .ci/run

  oldest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - name: Install the rust-version of Cargo.toml
        run: |
          version=$(sed -nE 's/^rust-version = "(.*)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          echo "RUSTUP_TOOLCHAIN=$version" >>"$GITHUB_ENV"
      - run: cargo build --locked --workspace

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - run: brew install erlang
      - run: make demo
      - name: Install the Python packages and run a statement
        run: |
          make python
          python3 -m venv env
          env/bin/pip install --no-index --find-links dist 'hstreamdb[server]'
          env/bin/python - <<'END'
          import subprocess
          from hstreamdb.testing import Server

          with Server() as server:
              subprocess.run(["env/bin/hstream", "sql", "--service-url", server.url, "-e", "CREATE STREAM smoke"], check=True)
          END
