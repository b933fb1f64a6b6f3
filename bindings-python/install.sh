#!/usr/bin/env bash
# Installs this checkout's wheel, and the packages that a make target uses, into the virtual environment .setup/python:
# bindings-python/install.sh [demo|test|test-system|test-all]
#
# Run `dev/build.sh -p hstreamdb-python` first. Other Python versions get the environments .setup/python-VERSION.
set -euo pipefail
export PIP_USER=0
cd "$(dirname "$0")/.."
for_every_version=('opentelemetry-sdk<2' 'protobuf<8' 'pydantic>=2,<3' 'uvloop<1')
for_test=("${for_every_version[@]}" gevent 'msgspec<1' 'pandas<4' 'polars<3' 'pyarrow<28' tzdata)
for_system=("${for_test[@]}" asgiref duckdb fastapi flask httpx tenacity uvicorn 'mypy>=1.20,<2' 'pytest>=8')

level=${1:-demo}
others=""
case $level in
demo) set -- ;;
test) set -- "${for_test[@]}" ;;
test-system)
    set -- "${for_system[@]}"
    others=$(bindings-python/interpreters.sh 3.7)
    ;;
test-all)
    set -- "${for_system[@]}"
    others=$(bindings-python/interpreters.sh)
    ;;
*)
    echo "usage: bindings-python/install.sh [demo|test|test-system|test-all]" >&2
    exit 2
    ;;
esac

bindings-python/wheel.sh
bindings-python/venv.sh python3 .setup/python .setup/wheel/hstreamdb-*.whl ${1+"$@"}
[[ $level != test-* ]] || bindings-python/abi.sh --install
[ -z "$others" ] || while read -r version python; do
    packages=("${for_every_version[@]}")
    # The oldest version imports the optional modules, too.
    [ "$version" != 3.7 ] || packages+=(pandas pyarrow pytest)
    bindings-python/venv.sh "$python" ".setup/python-$version" .setup/wheel/hstreamdb-*.whl "${packages[@]}" </dev/null
done <<<"$others"
