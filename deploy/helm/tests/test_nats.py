"""Tests of the NATS peers' configuration: passwords, memory and metrics."""

from __future__ import annotations

from typing import Any, Dict, List, Union

import pytest
from release import Release

Object = Dict[str, Any]


def containers(nats: Object) -> Dict[str, Object]:
    pod = Release({"nats": nats}).find("StatefulSet", "hstream-nats")["spec"]["template"]["spec"]
    return {each["name"]: each for each in pod["containers"]}


def variables(nats: Object) -> Dict[str, str]:
    return {each["name"]: each.get("value", "") for each in containers(nats)["nats"]["env"]}


@pytest.mark.parametrize(
    ("limit", "bytes_of_it"),
    [
        ("2Gi", 2 << 30),
        ("1.5Gi", 3 << 29),
        ("2G", 2_000_000_000),
        ("512Mi", 512 << 20),
        ("2000000k", 2_000_000_000),
        ("2e9", 2_000_000_000),
        ("+1E9", 1_000_000_000),
        ("2000000000000m", 2_000_000_000),
        (2_000_000_000, 2_000_000_000),
        (2.5e9, 2_500_000_000),
    ],
)
def test_gomemlimit_is_85_percent_of_the_limit_in_any_unit(limit: Union[str, float], bytes_of_it: int) -> None:
    # Quantities are those of https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/quantity/
    told = int(variables({"resources": {"limits": {"memory": limit}}})["GOMEMLIMIT"])
    assert abs(told - 0.85 * bytes_of_it) <= 1


def test_gomemlimit_is_unset_without_a_limit_and_can_be_overridden() -> None:
    for nats in ({}, {"resources": {"limits": {"cpu": 2}}}, {"resources": None}, {"resources": {"limits": None}}):
        assert "GOMEMLIMIT" not in variables(nats)
    own = {"goMemLimit": "3GiB", "resources": {"limits": {"memory": "8Gi"}}}
    assert variables(own)["GOMEMLIMIT"] == "3GiB"


def test_short_route_pings_are_an_option() -> None:
    default, fast = (
        Release({"nats": nats}).find("ConfigMap", "hstream-nats")["data"]["nats.conf"]
        for nats in ({}, {"fastPings": True})
    )
    assert "ping_" not in default
    assert (
        fast
        == default.replace("  no_advertise: true\n", "  no_advertise: true\n  ping_interval: 2s\n  ping_max: 4\n")
        != default
    )


def test_every_password_is_valid_and_nodes_use_the_first() -> None:
    def users(keys: List[str]) -> List[str]:
        release = Release({"nats": {"passwordKeys": keys}})
        assert set(release.find("Secret", "hstream")["data"]) == {"gossip-key", *keys}
        text = release.find("ConfigMap", "hstream-nats")["data"]["nats.conf"]
        (node,) = release.find("StatefulSet", "hstream")["spec"]["template"]["spec"]["containers"]
        (store,) = (each["value"] for each in node["env"] if each["name"] == "HSTREAM_STORE")
        (password,) = (each["valueFrom"] for each in node["env"] if each["name"] == "NATS_PASSWORD")
        assert password["secretKeyRef"]["key"] == keys[0]
        found = [line.split('"')[1] for line in text.splitlines() if '{ user: "' in line]
        assert store.startswith(f"nats://{found[0]}:$(NATS_PASSWORD)@")
        return found

    assert users(["nats-password"]) == ["hstream"], "the user of the released chart"
    assert users(["nats-password", "second"]) == ["hstream", "second"]
    assert users(["second", "nats-password"]) == ["second", "hstream"], "a password keeps its user"


def test_prometheus_finds_the_metrics_of_every_peer() -> None:
    assert list(containers({})) == ["nats"], "one more image is a matter of choice"
    exporter = containers({"exporter": {"enabled": True}})["exporter"]
    release = Release({"nats": {"exporter": {"enabled": True}}, "monitoring": {"serviceMonitor": True}})
    monitor = release.find("PodMonitor", "hstream-nats")
    assert monitor["spec"]["selector"] == release.find("StatefulSet", "hstream-nats")["spec"]["selector"]
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    assert exporter["ports"] == [{"name": endpoint["port"], "containerPort": 7777}]
    assert Release({"monitoring": {"serviceMonitor": True}}).names("PodMonitor") == []
