#!/usr/bin/env bash
# Tests when the Prometheus alerts fire. promtool comes from the PATH, or else from Debian's package. That package is unpacked
# below .setup/, because installing it would start a Prometheus server.
set -euo pipefail
cd "$(dirname "$0")/.."
unpacked=$PWD/.setup/prometheus
PATH=$PATH:$unpacked/usr/bin

if ! command -v promtool >/dev/null; then
    rm -rf "$unpacked"
    mkdir -p "$unpacked"
    (cd "$unpacked" && apt-get download -qq prometheus && dpkg -x prometheus_*.deb .) || {
        echo "dev/alerts.sh: promtool is missing; put it on the PATH, or run apt-get update so that it can be downloaded" >&2
        exit 1
    }
fi
promtool test rules deploy/prometheus/alerts.test.yaml
echo "alerts: 1 passed, 0 failed"
