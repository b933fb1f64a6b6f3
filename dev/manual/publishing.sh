# Stand-ins for what `docs/releasing.md` publishes with: they look at the files that they are given, and send nothing.
# shellcheck shell=bash

# Every argument below dist/ is a file there.
files() {
    local file found=0
    for file in "$@"; do
        case $file in
        dist/* | ./dist/* | @dist/*)
            found=1
            [ -e "${file#@}" ] || {
                echo "there is no $file" >&2
                return 1
            }
            ;;
        esac
    done
    [ "$found" = 1 ]
}

# The page builds the release in an earlier step of its text.
[ -d dist/crates ] || make dist

cargo() { [ "$1" = publish ] && [ -f Cargo.toml ]; }
sleep() { :; }
curl() { files "$@"; }
docker() { [ "$1" = push ] || gzip -t; }
helm() { files "$@"; }
twine() { files "$@"; }
npm() {
    # Without ./ npm takes it for a repository at GitHub.
    [[ ${*: -1} = ./* ]] && files "$@"
}
