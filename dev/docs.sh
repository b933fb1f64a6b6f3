#!/usr/bin/env bash
# Checks and builds the documentation. `docs.sh links` checks all links and anchors between Markdown files, the pages,
# headings and decisions that any file names, the site's navigation, that the manual names no release by its commit,
# that the written reference describes only the present, and that the Rust quick start matches the tested example.
# `docs.sh site` builds the site in target/site.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=.setup/py
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"

links() {
    [ -x "$tools/bin/rumdl" ] || dev/setup.sh lint
    "$tools/bin/rumdl" check --quiet --no-cache --enable MD051,MD057 .
    python3 -B dev/links/test_links.py -q
    python3 -B dev/links
    # Skip the example's header comment.
    # shellcheck disable=SC2016
    diff <(sed -n '/^use /,$p' core-client/examples/quickstart.rs) <(sed -n '/^```rust/,/^```$/p' docs/getting-started/rust.md | sed '/^```/d') || {
        echo "docs/getting-started/rust.md does not show core-client/examples/quickstart.rs" >&2
        return 1
    }
}

site() {
    dev/site/build.sh
}

case ${1:-} in
links | site) "$1" ;;
*)
    echo "usage: dev/docs.sh links|site" >&2
    exit 2
    ;;
esac
