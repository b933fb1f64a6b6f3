#!/usr/bin/env bash
# Checks the package's sources with mypy --strict and pyright, and examples/python with mypy. Both checkers must accept the uses, and
# find the mistakes, in tests/type_checks. Installs the checkers, and needs no built module.
set -euo pipefail
cd "$(dirname "$0")/.."
bindings-python/venv.sh python3 .setup/types 'mypy>=1.20,<2' 'pyright>=1.1.400,<2' 'pytest>=8' 'opentelemetry-sdk<2' fastapi httpx

config=$PWD/bindings-python/pyproject.toml
sources=$PWD/bindings-python/python
tools=$PWD/.setup/types/bin
checked=("$sources/hstreamdb" bindings-python/tests/type_checks)
status=0
MYPYPATH=$sources "$tools/mypy" --config-file "$config" --cache-dir .setup/types/cache "${checked[@]}" examples/python || status=1
PYTHONPATH=$sources PYRIGHT_PYTHON_IGNORE_WARNINGS=1 "$tools/pyright" --project "$config" --pythonpath "$tools/python" "${checked[@]}" || status=1
exit "$status"
