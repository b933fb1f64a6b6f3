# Linters and tests on Linux; on macOS, the demo and the packages of the quick start.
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
    steps:
      - uses: actions/checkout@v4
        with:
          # Some tests read files of earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - run: .ci/run

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - run: brew install erlang rebar3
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
