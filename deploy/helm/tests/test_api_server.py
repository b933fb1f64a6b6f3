"""The upgrade checks and the backup CronJob against a real API server. dev/helm-api.sh runs these tests."""

from __future__ import annotations

import urllib.error
from typing import Any, Dict, Iterator, List

import helm_python as helm
import pytest
from api_server import ApiServer, Namespace
from release import CHART, Release

Object = Dict[str, Any]
EXTERNAL = {"store": {"type": "external", "external": {"url": "nats://nats.example.com"}}}
VOLUME = {"replicaCount": 1, "store": {"type": "volume"}}
TLS = {"internalTls": {"secret": "internal"}}
PROJECTED_VOLUME = {"name": "internal-tls", "projected": {"sources": [{"secret": {"name": "internal"}}]}}
PROJECTED_TLS_FILES = {"overlays": {"nodes": {"spec": {"volumes": [PROJECTED_VOLUME]}}}}
BACKUP = {"backup": {"schedule": "15 2 * * *"}}


class Installation(Namespace):
    """The release `hstream` in a namespace of its own."""

    def install(self, values: Object) -> None:
        with self._helm() as config:
            config.install(CHART, "hstream", values)

    def upgrade(self, values: Object) -> None:
        with self._helm() as config:
            config.upgrade(CHART, "hstream", values, reset_values=True)

    def uninstall(self) -> None:
        with self._helm() as config:
            config.uninstall("hstream")

    def refusal(self, values: Object) -> str:
        """The error of an upgrade, which must leave every object as it was. Helm keeps its revisions in Secrets."""

        def state() -> List[Object]:
            kinds = ("statefulsets", "configmaps", "secrets", "services")
            return [
                {name: (each.get("spec"), each.get("data")) for name, each in self.list(kind).items()} for kind in kinds
            ]

        before = state()
        with pytest.raises(helm.HelmError) as refused:
            self.upgrade(values)
        assert state() == before
        return str(refused.value)

    def await_claims(self, count: int) -> None:
        self.server.wait("the peers get no claims", lambda: len(self.list("persistentvolumeclaims")) == count)

    def _helm(self) -> helm.Config:
        return helm.Config(kubeconfig_path=self.server.kubeconfig, kube_context="test", namespace=self.name)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    made = ApiServer(tmp_path_factory.mktemp("kubernetes"))
    try:
        made.start()
        yield made
    finally:
        made.close()


@pytest.fixture
def release(server: ApiServer) -> Installation:
    return Installation(server)


def peers(count: int) -> Object:
    return {"nats": {"replicaCount": count}}


def size(of_peer: str) -> Object:
    return {"nats": {"volume": {"size": of_peer}}}


@pytest.mark.parametrize(
    ("before", "after", "answer"),
    [
        ({}, peers(1), "nats.replicaCount: the data are on 3 peers"),
        (peers(5), peers(3), "nats.replicaCount: the data are on 5 peers"),
        (peers(1), peers(3), "nats.replicaCount: the data are on a single server"),
        ({}, EXTERNAL, "store.type: it is nats now"),
        ({}, VOLUME, "store.type: it is nats now"),
        (EXTERNAL, {}, "store.type: it is external now"),
        (EXTERNAL, VOLUME, "store.type: it is external now"),
        (VOLUME, {}, "store.type: it is volume now"),
        ({}, {"store": {"name": "other"}}, "store.name: it is hstream now"),
        ({}, size("1Gi"), "nats.volume.size: it is 20Gi now"),
        ({}, {"nats": {"volume": {"storageClassName": "fast"}}}, 'nats.volume.storageClassName: it is "" now'),
        (VOLUME, {**VOLUME, "store": {"type": "volume", "volume": {"size": "1Ti"}}}, "store.volume.size: it is 20Gi"),
        ({}, {"existingSecret": "hstream"}, "Helm would delete it"),
        ({}, {"existingSecret": "other"}, "the Secret other does not have the same password"),
        ({}, {"nats": {"passwordKeys": ["second"]}}, "Upgrade step by step"),
        ({}, TLS, "a NATS peer with TLS cannot reach one without"),
        (TLS, {}, "a NATS peer with TLS cannot reach one without"),
        ({**TLS, **PROJECTED_TLS_FILES}, {}, "a NATS peer with TLS cannot reach one without"),
        (EXTERNAL, {**EXTERNAL, **TLS}, "internalTls.mode: prefer in between"),
        ({**EXTERNAL, **TLS}, EXTERNAL, "internalTls.mode: prefer in between"),
    ],
    ids=str,
)
def test_an_upgrade_that_takes_the_store_away_changes_nothing(
    release: Installation, before: Object, after: Object, answer: str
) -> None:
    release.install(before)
    assert answer in release.refusal(after)
    release.upgrade(before)


def test_nodes_scale_both_ways_and_peers_grow_to_five(release: Installation) -> None:
    # The API server stores this size as 2Gi.
    release.install(size("2048Mi"))
    release.upgrade({"replicaCount": 1, **size("2048Mi")})
    release.upgrade({"replicaCount": 5, "nats": {"replicaCount": 5, "volume": {"size": "2Gi"}}})
    assert [each["spec"]["replicas"] for each in release.list("statefulsets").values()] == [5, 5]


def test_peers_that_are_stopped_by_hand_still_count(release: Installation) -> None:
    release.install({})
    release.call("PATCH", "statefulsets/hstream-nats", {"spec": {"replicas": 0}})
    assert "the data are on 3 peers" in release.refusal(peers(1))


def test_volumes_are_enlarged_as_the_manual_says_and_do_not_shrink(release: Installation) -> None:
    release.install({})
    release.await_claims(3)
    release.call("DELETE", "statefulsets/hstream-nats")
    assert "the claim data-hstream-nats-0 has 20Gi" in release.refusal(size("10Gi"))
    assert "the data are on 3 peers" in release.refusal(peers(1))
    assert "store.type: it is nats now" in release.refusal(EXTERNAL)
    release.upgrade(size("100Gi"))


def test_a_new_release_over_old_claims_keeps_their_peers(release: Installation) -> None:
    release.install({})
    release.await_claims(3)
    release.uninstall()
    with pytest.raises(helm.HelmError, match="the data are on 3 peers.*delete the claims data-hstream-nats-"):
        release.install(peers(1))
    release.install({})


def test_stopped_nodes_move_to_a_restored_store(release: Installation) -> None:
    release.install({})
    release.call("PATCH", "statefulsets/hstream/scale", {"spec": {"replicas": 0}})
    release.upgrade({"store": {"name": "restored"}})
    nodes = release.list("statefulsets")["hstream"]["spec"]
    assert nodes["replicas"] == 3 and nodes["template"]["spec"]["containers"][0]["env"][-1]["value"].endswith(
        "/restored"
    )


def test_tls_is_turned_on_once_nodes_and_peers_are_stopped(release: Installation) -> None:
    release.install({})
    for name in ("hstream", "hstream-nats"):
        assert "stop all pods first" in release.refusal(TLS)
        release.call("PATCH", f"statefulsets/{name}/scale", {"spec": {"replicas": 0}})
    release.upgrade(TLS)
    assert [each["spec"]["replicas"] for each in release.list("statefulsets").values()] == [3, 3]


def test_nodes_on_an_external_store_change_to_tls_and_back_through_prefer(release: Installation) -> None:
    prefer = {"internalTls": {"secret": "internal", "mode": "prefer"}}
    release.install(EXTERNAL)
    for step in (prefer, TLS, prefer, {}):
        release.upgrade({**EXTERNAL, **step})


def test_running_pods_change_only_to_a_secret_with_the_same_ca(release: Installation) -> None:
    for name, authority in (("internal", "one"), ("same", "one"), ("other", "two")):
        release.call("POST", "secrets", {"metadata": {"name": name}, "stringData": {"ca.crt": authority}})
    release.install(TLS)
    assert "other does not have the same ca.crt" in release.refusal({"internalTls": {"secret": "other"}})
    release.upgrade({"internalTls": {"secret": "same"}})


def test_a_resource_quota_admits_init_containers_and_the_test_pod(release: Installation) -> None:
    quota = {"hard": {"requests.cpu": "20", "requests.memory": "40Gi"}}
    release.call("POST", "resourcequotas", {"metadata": {"name": "quota"}, "spec": quota})
    # The controller that would do this does not run.
    release.call(
        "PATCH", "resourcequotas/quota/status", {"status": {**quota, "used": dict.fromkeys(quota["hard"], "0")}}
    )
    values = {"connectors": {"images": [{"name": "orders", "image": "orders", "path": "/opt/orders"}]}}
    release.install(values)
    release.server.wait("a pod is refused", lambda: len(release.list("pods")) == 6)
    test = Release(values).find("Pod", "hstream-all-nodes-run")
    release.call("POST", "pods", test)

    del test["spec"]["containers"][0]["resources"]
    with pytest.raises(urllib.error.HTTPError, match="403"):
        release.call("POST", "pods", {**test, "metadata": {"name": "unlimited"}})


def test_the_secret_is_handed_over_to_its_user(release: Installation) -> None:
    release.install({})
    data = release.list("secrets")["hstream"]["data"]
    release.call("PATCH", "secrets/hstream", {"metadata": {"annotations": {"helm.sh/resource-policy": "keep"}}})
    release.upgrade({"existingSecret": "hstream"})
    assert release.list("secrets")["hstream"]["data"] == data
    release.call("POST", "secrets", {"metadata": {"name": "copy"}, "data": data})
    release.upgrade({"existingSecret": "copy"})


def backup_pod(release: Installation, name: str) -> Object:
    """Does what `kubectl create job --from=cronjob/hstream-backup` does, and returns the pod of that Job."""
    template = release.list("cronjobs")["hstream-backup"]["spec"]["jobTemplate"]
    release.call("POST", "jobs", {"metadata": {"name": name}, "spec": template["spec"]})
    return pod_of(release, name)


def pod_of(release: Installation, job: str) -> Object:
    def find() -> List[Object]:
        return [each for each in release.list("pods").values() if each["metadata"]["labels"].get("job-name") == job]

    return release.server.wait(f"the Job {job} gets no pod", find)[0]


def test_backup_pods_are_admitted_under_restricted_and_reach_nats(release: Installation) -> None:
    release.install({**BACKUP, "networkPolicy": {"enabled": True}})
    (binding,) = release.list("jobs")
    pod_of(release, binding)
    pod = backup_pod(release, "first")
    clients = release.list("networkpolicies")["hstream-nats"]["spec"]["ingress"][0]
    selectors = [each["podSelector"]["matchLabels"] for each in clients["from"]]
    assert any(selector.items() <= pod["metadata"]["labels"].items() for selector in selectors)

    # The namespace does enforce the level.
    del pod["spec"]["containers"][0]["securityContext"]
    with pytest.raises(urllib.error.HTTPError, match="403"):
        release.call("POST", "pods", {"metadata": {"name": "lax"}, "spec": pod["spec"]})


def test_backups_use_the_password_of_the_nodes_during_and_after_its_change(release: Installation) -> None:
    release.install(BACKUP)
    for step, keys in enumerate((["nats-password", "second"], ["second", "nats-password"], ["second"])):
        release.upgrade({**BACKUP, "nats": {"passwordKeys": keys}})
        (node,) = release.list("statefulsets")["hstream"]["spec"]["template"]["spec"]["containers"]
        (backup,) = backup_pod(release, f"step-{step}")["spec"]["containers"]
        password, store = backup["env"][-2:]
        assert [password, store] == node["env"][-2:]
        assert (
            password["valueFrom"]["secretKeyRef"]["key"] == keys[0]
            and keys[0] in release.list("secrets")["hstream"]["data"]
        )


def test_backups_outlive_the_schedule_and_the_release(release: Installation) -> None:
    release.install(BACKUP)
    # The Job that binds the claim cannot be changed, and is not needed once the claim is bound.
    release.upgrade({**BACKUP, "image": {"tag": "next"}})
    release.call("PATCH", "persistentvolumeclaims/hstream-backups/status", {"status": {"phase": "Bound"}})
    release.upgrade(BACKUP)
    assert release.list("jobs") == {}
    release.upgrade({})
    assert release.list("cronjobs") == {}
    release.upgrade(BACKUP)
    release.uninstall()
    assert "deletionTimestamp" not in release.list("persistentvolumeclaims")["hstream-backups"]["metadata"]
