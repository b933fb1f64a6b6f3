"""Tests of the overlays, with which a platform adapts the pods."""

from __future__ import annotations

from typing import Any, Dict, Set

import pytest
from release import Release

Object = Dict[str, Any]
BACKUP = {"backup": {"schedule": "@daily"}}


def node(overlay: Object, **values: Any) -> Object:
    return Release({**values, "overlays": {"nodes": overlay}}).pods()["StatefulSet/hstream"]


@pytest.mark.parametrize(
    ("component", "labels"), [("nodes", {"node"}), ("nats", {"nats"}), ("jobs", {"backup", "test"})]
)
def test_an_overlay_changes_the_pods_of_its_component_and_nothing_else(component: str, labels: Set[str]) -> None:
    variable = {"name": "ZONE", "value": "a"}
    spec = {"serviceAccountName": "ours", "nodeSelector": {"disk": "ssd"}}
    overlay = {"metadata": {"labels": {"team": "data"}}, "spec": spec, "container": {"env": [variable]}}
    # Large numbers must survive the merge.
    values = {**BACKUP, "user": 1_000_680_000}
    expected = list(Release(values).pods().values())
    for pod in expected:
        if pod["metadata"]["labels"]["app.kubernetes.io/component"] in labels:
            pod["metadata"]["labels"]["team"] = "data"
            pod["spec"].update(spec)
            pod["spec"]["containers"][0].setdefault("env", []).append(variable)
    assert list(Release({**values, "overlays": {component: overlay}}).pods().values()) == expected


def test_named_items_are_merged_and_new_ones_follow_those_of_the_chart() -> None:
    sidecar = {"name": "proxy", "image": "proxy"}
    volumes = [{"name": "tmp", "emptyDir": {"sizeLimit": "1Gi"}}]
    container = {"volumeMounts": [{"mountPath": "/tmp", "subPath": "node"}]}
    expected = node({})
    expected["spec"]["containers"].append(sidecar)
    expected["spec"]["volumes"][1]["emptyDir"] = {"sizeLimit": "1Gi"}
    expected["spec"]["containers"][0]["volumeMounts"][2]["subPath"] = "node"
    assert node({"spec": {"containers": [sidecar], "volumes": volumes}, "container": container}) == expected


def test_a_new_source_or_probe_handler_replaces_that_of_the_chart() -> None:
    variables = [
        {"name": "NATS_PASSWORD", "value": "secret"},
        {"name": "HSTREAM_STORE", "valueFrom": {"secretKeyRef": {"name": "ours", "key": "url"}}},
    ]
    volume = {"name": "tmp", "csi": {"driver": "ours"}}
    container = {"env": variables, "livenessProbe": {"tcpSocket": {"port": 6570}}}
    spec = node({"spec": {"volumes": [volume]}, "container": container})["spec"]
    assert volume in spec["volumes"]
    assert all(variable in spec["containers"][0]["env"] for variable in variables)
    expected = node({})["spec"]["containers"][0]["livenessProbe"]
    del expected["httpGet"]
    assert spec["containers"][0]["livenessProbe"] == {**expected, "tcpSocket": {"port": 6570}}


def test_gomemlimit_follows_the_memory_limit_of_an_overlay() -> None:
    overlays = {"nats": {"container": {"resources": {"limits": {"memory": "1G"}}}}}
    peer = Release({"overlays": overlays}).pods()["StatefulSet/hstream-nats"]
    assert {"name": "GOMEMLIMIT", "value": "850000000"} in peer["spec"]["containers"][0]["env"]


def test_other_lists_and_scalars_are_replaced_even_by_empty_ones() -> None:
    overlay = {"spec": {"tolerations": [], "shareProcessNamespace": False, "nodeSelector": {"disk": "ssd"}}}
    spec = node(overlay, tolerations=[{"operator": "Exists"}], nodeSelector={"disk": "hdd", "zone": "a"})["spec"]
    assert spec["tolerations"] == []
    assert spec["shareProcessNamespace"] is False
    assert spec["nodeSelector"] == {"disk": "ssd", "zone": "a"}


def test_the_job_that_binds_the_claim_gets_a_new_name_with_a_new_overlay() -> None:
    overlays = {"jobs": {"spec": {"serviceAccountName": "ours"}}}
    assert Release({**BACKUP, "overlays": overlays}).names("Job") != Release(BACKUP).names("Job")
