#!/usr/bin/env bash
# Creates or updates a virtual environment: bindings-python/venv.sh PYTHON FOLDER [REQUIREMENT | WHEEL]...
#
# Runs pip only for a requirement that it has not installed before, and for a wheel that is newer than its installation.
set -euo pipefail
base=$1 folder=$2
shift 2
python=$folder/bin/python
if [ ! -x "$folder/bin/pip" ] || [ "$("$python" -VV 2>&1)" != "$("$base" -VV)" ]; then
    "$base" -m venv --clear "$folder"
fi
pip=("$python" -m pip install -q --disable-pip-version-check)

missing=()
for package in "$@"; do
    if [[ $package != *.whl ]]; then
        grep -qsxF "$package" "$folder/installed-requirements" || missing+=("$package")
    elif [ ! -f "$package" ] || [ ! "$folder/installed-wheel" -nt "$package" ]; then
        "${pip[@]}" --no-index --no-deps --force-reinstall "$package"
        touch "$folder/installed-wheel"
    fi
done
if [ "${#missing[@]}" -gt 0 ]; then
    "${pip[@]}" --no-compile --only-binary :all: "${missing[@]}"
    # Under PYTHONDONTWRITEBYTECODE, every import would compile again. pip would also compile the packages' large test suites.
    # Like pip, this ignores files for other Python versions.
    "$python" -m compileall -qq -j 0 -x 'site-packages/.*/tests/' "$folder/lib" || true
    printf '%s\n' "${missing[@]}" >>"$folder/installed-requirements"
fi
