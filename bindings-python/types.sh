#!/usr/bin/env bash
# Checks the package's sources with mypy --strict and pyright, and examples/python with mypy. Both checkers must accept the uses, and
# find the mistakes, in tests/type_checks, and must accept the first programs of the manual. Installs the checkers, and needs no built module.
set -euo pipefail
cd "$(dirname "$0")/.."
bindings-python/venv.sh python3 .setup/types 'mypy>=1.20,<2' 'pyright>=1.1.400,<2' 'pytest>=8' 'opentelemetry-sdk<2' fastapi httpx

config=$PWD/bindings-python/pyproject.toml
sources=$PWD/bindings-python/python
tools=$PWD/.setup/types/bin
pages=target/first-programs
mkdir -p "$pages"
# shellcheck disable=SC2016 # The backticks are Markdown.
programs() { sed -n '/^```python$/,/^```$/{/^```/!p;}' "$1"; }
programs docs/getting-started/python.md >"$pages/quick_start.py"
programs bindings-python/README.md >"$pages/readme.py"
checked=("$sources/hstreamdb" bindings-python/tests/type_checks "$pages")
status=0
MYPYPATH=$sources "$tools/mypy" --config-file "$config" --cache-dir .setup/types/cache "${checked[@]}" examples/python || status=1
PYTHONPATH=$sources PYRIGHT_PYTHON_IGNORE_WARNINGS=1 "$tools/pyright" --project "$config" --pythonpath "$tools/python" "${checked[@]}" || status=1
exit "$status"
