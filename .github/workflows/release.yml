# Builds what a release consists of and keeps it as artifacts of the run; a person publishes it, see docs/development/releasing.md.
# Only linux-x64-gnu is tested by the project (make test-all). The other platforms are untested: where the runner is such a machine, the
# library of the Node package is loaded once, and so are the Python packages on Windows.
name: release
on: workflow_dispatch

permissions:
  contents: read

jobs:
  machine:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x64-gnu, target: x86_64-unknown-linux-gnu, runner: ubuntu-latest, loads: true }
          - { platform: linux-x64-musl, target: x86_64-unknown-linux-musl, runner: ubuntu-latest }
          - { platform: linux-arm64-gnu, target: aarch64-unknown-linux-gnu, runner: ubuntu-latest }
          - { platform: linux-arm64-musl, target: aarch64-unknown-linux-musl, runner: ubuntu-latest }
          - { platform: darwin-x64, target: x86_64-apple-darwin, runner: macos-latest }
          - { platform: darwin-arm64, target: aarch64-apple-darwin, runner: macos-latest, loads: true }
          - { platform: win32-x64, target: x86_64-pc-windows-msvc, runner: windows-latest, loads: true }
    runs-on: ${{ matrix.runner }}
    env:
      PLATFORM: ${{ matrix.platform }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The version of the server names a commit.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: rustup target add ${{ matrix.target }}
      # Server, command line and the Erlang library need Unix.
      - if: matrix.platform == 'win32-x64'
        run: node bindings-node/npm/library.mjs ${{ matrix.platform }}
      - if: matrix.platform == 'win32-x64'
        name: Build the Python wheel and import it
        shell: bash
        run: |
          python -m pip install 'maturin>=1.7,<2'
          python dev/release/repository.py project bindings-python
          python -m maturin build --locked --profile release --target ${{ matrix.target }} -m bindings-python/Cargo.toml -o dist
          python -m pip install --no-index --find-links dist hstreamdb
          python -c 'import hstreamdb, hstreamdb.sync'
      - if: matrix.platform == 'win32-x64'
        uses: actions/setup-python@v5
        with:
          python-version: 3.14t
      - if: matrix.platform == 'win32-x64'
        name: Build the wheel for free-threaded Python and import it
        shell: bash
        run: |
          python -m pip install 'maturin>=1.9,<2'
          python -m maturin build --locked --profile release --target ${{ matrix.target }} -i python -m bindings-python/Cargo.toml -o dist
          python -m pip install --no-index --find-links dist hstreamdb
          python -c 'import hstreamdb, hstreamdb.sync, sys; sys.exit(sys._is_gil_enabled())'
      - if: startsWith(matrix.platform, 'darwin')
        run: |
          brew install coreutils erlang gnu-sed gnu-tar
          for tool in coreutils gnu-sed gnu-tar; do
            echo "$(brew --prefix)/opt/$tool/libexec/gnubin" >>"$GITHUB_PATH"
          done
      - if: startsWith(matrix.platform, 'linux')
        run: sudo apt-get update -q && sudo apt-get install -q -y --no-install-recommends erlang-base erlang-crypto
      - if: matrix.platform != 'win32-x64'
        run: |
          python3 -m venv .setup/py && .setup/py/bin/pip install 'maturin>=1.7,<2'
          dev/release/build.sh programs wheel node erlang server
      - if: startsWith(matrix.platform, 'linux')
        run: dev/release/build.sh container
      - if: matrix.loads
        run: node -p "require('./bindings-node/npm/${{ matrix.platform }}/hstreamdb.node').coreVersion()"
      - uses: actions/upload-artifact@v4
        with:
          name: node-${{ matrix.platform }}
          path: bindings-node/npm/${{ matrix.platform }}/hstreamdb.node
          if-no-files-found: error
      # The client for npm names all platforms, so it is packed below.
      - if: matrix.platform != 'win32-x64'
        run: rm dist/hstreamdb-[0-9]*.tgz dist/hstreamdb-client-* dist/SHA256SUMS dist/CONTENTS.md
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.platform }}
          path: dist
          if-no-files-found: error

  release:
    needs: machine
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          path: dist
          merge-multiple: true
      - uses: actions/download-artifact@v4
        with:
          pattern: node-*
          path: artifacts
      - name: Put each library of the Node package where it was built
        run: |
          for folder in artifacts/node-*; do
            platform=${folder#artifacts/node-}
            mkdir -p "bindings-node/npm/$platform"
            mv "$folder/hstreamdb.node" "bindings-node/npm/$platform/"
          done
      - name: Pack the packages for npm that name those of all platforms
        run: |
          (cd bindings-node && npm ci)
          node bindings-node/npm/pack.mjs dist
          tar -xf dist/hstreamdb-server-linux-x64-gnu-*.tgz package/hstream{,-server,-source,-destination}
          node server-sim/packages/npm/pack.mjs package/hstream-server linux-x64-gnu "$(dev/release/version.py show)" dist
      # Last, as it writes checksums and the list of all files.
      - run: |
          python3 -m venv .setup/py && .setup/py/bin/pip install 'maturin>=1.7,<2'
          cargo fetch --locked
          dev/release/build.sh sdist crates chart
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist
