#!/usr/bin/env bash
# Packs a built library as the client's wheel: bindings-python/pack.sh LIBRARY TAG FOLDER [abi3|cp314t]
#
# TAG is the wheel's platform tag, and the last argument the library's ABI. `maturin build` is not used because it would run cargo
# again with other features and recompile dependencies.
set -euo pipefail
case "$# ${4:-}" in
"3 " | "4 abi3") interpreter=cp37-abi3 module=_native.abi3.so ;;
"4 cp314t") interpreter=cp314-cp314t module=_native.so ;;
*)
    echo "usage: bindings-python/pack.sh LIBRARY TAG FOLDER [abi3|cp314t]" >&2
    exit 2
    ;;
esac
library=$(realpath "$1")
mkdir -p "$3"
folder=$(realpath "$3")
cd "$(dirname "$0")"
tools=$PWD/../.setup/py
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
if ! "$tools/bin/python" -c 'import maturin, wheel' 2>/dev/null; then
    [ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check 'maturin>=1.7,<2' 'wheel>=0.40,<1' >&2
fi
"$tools/bin/maturin" pep517 write-dist-info --metadata-directory "$scratch" >/dev/null
../dev/release/repository.py metadata bindings-python "$scratch"/*.dist-info/METADATA
sed -i.old '/^Tag: /d' "$scratch"/*.dist-info/WHEEL
rm "$scratch"/*.dist-info/WHEEL.old
# shellcheck disable=SC2086 # One line for each tag.
printf "Tag: $interpreter-%s\n" ${2//./ } >>"$(echo "$scratch"/*.dist-info/WHEEL)"
git ls-files -z --cached --others --exclude-standard python/hstreamdb | tar -C "$PWD" --null -T - -cf - | tar -C "$scratch" -xf -
mv "$scratch/python/hstreamdb" "$scratch"
rmdir "$scratch/python"
install "$library" "$scratch/hstreamdb/$module"
"$tools/bin/python" -m wheel pack "$scratch" --dest-dir "$folder"
