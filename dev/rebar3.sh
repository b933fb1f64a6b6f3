#!/usr/bin/env bash
# Installs rebar3 in .setup/bin unless it is already available.
#
# rebar3 is a single file, but its Debian package pulls in a hundred others, including desktop libraries.
set -euo pipefail
cd "$(dirname "$0")/.."
! PATH=$PATH:.setup/bin command -v rebar3 >/dev/null || exit 0
if ! command -v apt-get >/dev/null; then
    echo "rebar3 is missing; install it, on macOS with: brew install rebar3" >&2
    exit 1
fi
rm -rf .setup/rebar3
mkdir -p .setup/rebar3 .setup/bin
if ! (cd .setup/rebar3 && apt-get download -q rebar3 && dpkg-deb -x rebar3_*.deb .); then
    echo "rebar3 is missing and could not be downloaded from Debian; install it and run this again" >&2
    exit 1
fi
mv .setup/rebar3/usr/bin/rebar3 .setup/bin/rebar3
rm -rf .setup/rebar3
