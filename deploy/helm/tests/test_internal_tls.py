"""Tests of the objects for TLS inside the release. test_cluster.py runs the pods."""

from __future__ import annotations

import json
from typing import Any, Dict, List

from release import Release

Object = Dict[str, Any]
VALUES = {"internalTls": {"secret": "internal"}, "backup": {"schedule": "@daily"}}


def mounted_keys(release: Release, secret: str) -> Dict[str, List[str]]:
    """The keys of a Secret that each pod gets."""
    return {
        name: [item["key"] for item in volume["secret"]["items"]]
        for name, pod in release.pods().items()
        for volume in pod["spec"].get("volumes", [])
        if volume.get("secret", {}).get("secretName") == secret
    }


def config(release: Release) -> Object:
    return json.loads(release.find("ConfigMap", "hstream")["data"]["config.yaml"])


def test_one_value_makes_every_connection_require_tls() -> None:
    release = Release(VALUES)
    assert config(release)["hserver"]["internal-tls"] == "require"
    for name in ("StatefulSet/hstream", "CronJob/hstream-backup"):
        variables = {each["name"]: each.get("value") for each in release.pods()[name]["spec"]["containers"][0]["env"]}
        assert variables["HSTREAM_STORE"].startswith("tls://")
    clients, routes = release.find("ConfigMap", "hstream-nats")["data"]["nats.conf"].split("cluster {")
    assert "tls {" in clients and "tls {" in routes


def test_backups_do_not_get_the_key_that_admits_a_node() -> None:
    assert mounted_keys(Release(VALUES), "internal") == {
        "StatefulSet/hstream": ["ca.crt", "tls.crt", "tls.key"],
        "StatefulSet/hstream-nats": ["ca.crt", "tls.crt", "tls.key"],
        "CronJob/hstream-backup": ["ca.crt"],
    }


def test_an_external_store_keeps_its_own_settings() -> None:
    store = {"type": "external", "external": {"url": "tls://nats", "tlsSecret": "theirs"}}
    release = Release({**VALUES, "store": store})
    assert list(mounted_keys(release, "internal")) == ["StatefulSet/hstream"]
    assert config(release)["store"] == config(Release({"store": store}))["store"]


def test_cert_manager_issues_the_certificate_from_a_ca_of_the_release() -> None:
    release = Release({"internalTls": {"certManager": True}})
    leaf = release.find("Certificate", "hstream-internal-tls")["spec"]
    assert len(mounted_keys(release, leaf["secretName"])) == 2
    assert leaf["dnsNames"] == ["*.hstream-nats.prod.svc"]
    assert {"server auth", "client auth"} <= set(leaf["usages"])
    authority = release.find("Certificate", "hstream-internal-ca")["spec"]
    assert authority["isCA"]
    assert release.find("Issuer", leaf["issuerRef"]["name"])["spec"] == {"ca": {"secretName": authority["secretName"]}}
    assert release.find("Issuer", authority["issuerRef"]["name"])["spec"] == {"selfSigned": {}}
