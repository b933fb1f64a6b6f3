#!/usr/bin/env bash
# Provides .setup/bin/rebar3, a rebar3 that loads on the installed Erlang/OTP: the one in PATH, or else Debian's.
#
# rebar3 is a single file, but its Debian package pulls in a hundred others, including desktop libraries. The file holds
# compiled code, which loads only on some OTP releases.
set -euo pipefail
cd "$(dirname "$0")/.."
own=$PWD/.setup/bin/rebar3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

loads() {
    [ -x "$1" ] || return 1
    # A failed start leaves a crash dump in the working directory.
    (cd "$work" && "$1" version) >"$work/log" 2>&1 </dev/null && return
    echo "${2:-$1} does not load:" >>"$work/failures"
    sed -n '1,4s/^/    /p' "$work/log" >>"$work/failures"
    return 1
}

! loads "$own" || exit 0
mkdir -p .setup/bin
rm -f "$own"
if installed=$(command -v rebar3) && loads "$installed"; then
    ln -s "$installed" "$own"
    exit 0
fi
if command -v apt-get >/dev/null && (cd "$work" && apt-get download -qq rebar3 && dpkg-deb -x rebar3_*.deb .) &&
    loads "$work/usr/bin/rebar3" "The rebar3 from apt"; then
    mv "$work/usr/bin/rebar3" "$own"
    exit 0
fi
release=$(erl -noshell -eval 'io:put_chars(erlang:system_info(otp_release)), halt().')
{
    [ ! -f "$work/failures" ] || cat "$work/failures"
    echo "Found no rebar3 that loads on Erlang/OTP $release. Put one into PATH and run this again."
    echo "Take it from the same source as Erlang (brew install rebar3, dnf install erlang-rebar3), or run ./bootstrap in rebar3's latest sources."
    echo "make demo, make test and make erlang do not need rebar3."
} >&2
exit 1
