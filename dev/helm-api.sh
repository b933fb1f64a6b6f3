#!/usr/bin/env bash
# Tests the Helm chart against a real Kubernetes API server and its controllers. The tests start them on loopback, with a kubeconfig of
# their own, and use no other cluster. Arguments go to pytest.
#
# kube-apiserver, kube-controller-manager and etcd come from the PATH. If one is missing, micromamba installs them below .setup/.
set -euo pipefail
cd "$(dirname "$0")/.."
programs=$PWD/.setup/kubernetes
PATH=$PATH:$programs/bin

broken() {
    echo "dev/helm-api.sh: $1" >&2
    echo "helm-api: 0 passed, 1 failed"
    exit 1
}

for program in kube-apiserver kube-controller-manager etcd; do
    ! command -v "$program" >/dev/null || continue
    command -v micromamba >/dev/null ||
        broken "$program is missing; put kube-apiserver, kube-controller-manager and etcd on the PATH, or install micromamba, which fetches them"
    rm -rf "$programs"
    micromamba create -q -y -p "$programs" -c conda-forge 'kubernetes-server=1.34' etcd >/dev/null ||
        broken "micromamba cannot install kubernetes-server and etcd"
done
command -v openssl >/dev/null || broken "openssl is missing"
dev/helm.sh tools

report=$(mktemp)
trap 'rm -f "$report"' EXIT
status=0
.setup/helm/bin/python -m pytest -q -p no:cacheprovider -o tmp_path_retention_policy=failed \
    --junitxml "$report" deploy/helm/tests/test_api_server.py "$@" || status=$?
python3 dev/junit.py "$report" helm-api
exit "$status"
