"""Runs the chart's pods as processes. The default is three nodes over three NATS peers."""

from __future__ import annotations

import copy
import json
import shutil
import socket
import ssl
from base64 import b64decode
from pathlib import Path
from typing import List

from certificate import issued
from kubernetes import Kubernetes, secret
from records import Records
from release import Release

NODES = ["hstream-0", "hstream-1", "hstream-2"]
PEERS = ["hstream-nats-0", "hstream-nats-1", "hstream-nats-2"]


def run_backup_job(kubernetes: Kubernetes, name: str, **variables: str) -> str:
    pod = copy.deepcopy(kubernetes.find("CronJob", "hstream-backup")["spec"]["jobTemplate"]["spec"]["template"])
    pod["metadata"]["name"] = name
    pod["spec"]["containers"][0]["env"] += [{"name": key, "value": value} for key, value in variables.items()]
    kubernetes.apply([{"kind": "Pod", **pod}])
    return kubernetes.finish(name)


def peer_certificate(address: str) -> bytes:
    """The certificate that a NATS peer shows its clients. The peer must require TLS."""
    with socket.create_connection((address, 4222), 10) as plain:
        with plain.makefile("rb") as lines:
            assert json.loads(lines.readline().removeprefix(b"INFO"))["tls_required"]
        context = ssl.create_default_context()
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with context.wrap_socket(plain) as encrypted:
            return ssl.DER_cert_to_PEM_cert(encrypted.getpeercert(binary_form=True)).encode()


def test_nodes_are_live_but_unready_until_nats_and_seeds_are_up(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release().objects)
    nodes = [kubernetes.start(name) for name in NODES[:2]]
    peer = kubernetes.start(PEERS[0])
    kubernetes.wait("they do not say what for", lambda: all(node.says("cannot be used yet") for node in nodes))
    assert all(node.passes("livenessProbe") and not node.is_ready() for node in nodes)
    assert not peer.is_ready(), "one NATS peer of three can store nothing"
    for name in PEERS[1:]:
        kubernetes.start(name)
    kubernetes.await_ready(*PEERS)
    kubernetes.wait("they do not say for whom", lambda: all(node.says("until all seeds are up") for node in nodes))
    assert all(node.passes("livenessProbe") and not node.is_ready() for node in nodes)
    kubernetes.start(NODES[2])
    kubernetes.await_ready()


def test_nodes_keep_their_leases_while_dns_has_the_addresses_of_replaced_peers(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release().objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    kubernetes.use_real_times()
    for name in reversed(PEERS):
        kubernetes.replace(name)
        kubernetes.await_ready(name, within=120)
    kubernetes.await_ready()
    assert [name for name in NODES if kubernetes.pods[name].says("the lease expired")] == []


def test_records_survive_a_rolling_replacement_of_all_pods(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release().objects)
    kubernetes.start_all()
    assert sorted(kubernetes.pods) == sorted(NODES + PEERS)
    kubernetes.await_ready()

    records = Records(kubernetes, "orders")
    records.create()
    records.append("before")
    for name in NODES + PEERS:
        kubernetes.replace(name)
        kubernetes.await_ready(name)
    records.append("after")
    assert records.read("after") == ["before", "after"]


def test_the_password_of_nats_changes_and_no_pod_is_refused(kubernetes: Kubernetes) -> None:
    keys = {"gossip-key": b"6f" * 32, "nats-password": b"n0123456789abcdef", "second": b"nfedcba9876543210"}
    kubernetes.apply([secret("ours", **keys)])

    def apply(*passwords: str) -> List[str]:
        """The pods that an upgrade to these passwords replaces, in its order."""
        values = {"replicaCount": 1, "nats": {"passwordKeys": list(passwords)}, "existingSecret": "ours"}
        new, changed = Release(values), []
        for name, pods in (("hstream", NODES[:1]), ("hstream-nats", PEERS)):
            template = new.find("StatefulSet", name)["spec"]["template"]
            if kubernetes.pods and template != kubernetes.find("StatefulSet", name)["spec"]["template"]:
                changed += reversed(pods)
        kubernetes.apply(new.objects)
        return changed

    apply("nats-password")
    kubernetes.start_all()
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    steps = [("nats-password", "second"), ("second", "nats-password"), ("second",)]
    for passwords, count in zip(steps, (3, 4, 3)):
        changed = apply(*passwords)
        assert len(changed) == count, "nodes change once"
        for name in changed:
            kubernetes.replace(name)
            kubernetes.await_ready()
        records.append(passwords[0] + str(count))
    assert len(records.read("second3")) == 3


def test_cluster_scales_up_and_down_cleanly(kubernetes: Kubernetes) -> None:
    kubernetes.apply([secret("ours", **{"gossip-key": b"6f" * 32, "nats-password": b"n0123456789abcdef"})])

    def apply(nodes: int) -> None:
        outside = {"type": "NodePort", "domain": "example.com"}
        values = {"replicaCount": nodes, "nats": {"replicaCount": 1}, "existingSecret": "ours", "outside": outside}
        kubernetes.apply(Release(values).objects)

    apply(1)
    kubernetes.start_all()
    kubernetes.await_ready()
    apply(4)
    for number in (1, 2, 3):
        kubernetes.start(f"hstream-{number}")
    kubernetes.await_ready()
    kubernetes.replace("hstream-0")
    kubernetes.await_ready()
    assert "All 4 nodes" in kubernetes.finish("hstream-all-nodes-run")
    # What port 31582 of a machine leads to.
    outside = "--service-url=hstream://hstream-2.hstream-nodes.prod.svc:31582"
    told = kubernetes.run("outside", ["hstream", outside, "node", "list"])
    assert [port for port in range(31580, 31584) if f"example.com:{port}" not in told] == [], told

    apply(3)
    assert kubernetes.stop("hstream-3") == 0
    # A node that only disappeared would be missed for a day.
    assert "All 3 nodes" in kubernetes.finish("hstream-all-nodes-run")


def test_cluster_recovers_after_all_pods_are_killed(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release({"replicaCount": 2, "nats": {"replicaCount": 1}}).objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    records.append("before")
    for name in list(kubernetes.pods):
        kubernetes.kill(name)
    kubernetes.start_all()
    kubernetes.await_ready()
    assert records.read("before") == ["before"]


def test_clusters_share_an_existing_nats(kubernetes: Kubernetes) -> None:
    # Both listen as they have to where addresses are those of IPv6.
    small = {"replicaCount": 1, "nats": {"replicaCount": 1}, "bindAddress": "::"}
    first = Release(small)
    kubernetes.apply(first.objects)
    password = b64decode(first.find("Secret", "hstream")["data"]["nats-password"]).decode()
    url = f"nats://hstream:{password}@hstream-nats-0.hstream-nats"
    kubernetes.apply([secret("address", url=url.encode())])
    external = {"type": "external", "name": "orders", "external": {"urlSecret": "address"}}
    kubernetes.apply(Release({**small, "store": external}, name="orders").objects)
    kubernetes.start_all()
    assert sorted(kubernetes.pods) == ["hstream-0", "hstream-nats-0", "orders-hstream-0"]
    kubernetes.await_ready()

    Records(kubernetes, "ours").create()
    listed = ["admin", "stream", "list"]
    assert "ours" in kubernetes.run("first", ["hstream", "--host=hstream", *listed])
    assert "ours" not in kubernetes.run("second", ["hstream", "--host=orders-hstream", *listed])
    # For a moment DNS still has its old address.
    kubernetes.replace("orders-hstream-0")
    kubernetes.await_ready("orders-hstream-0")


def test_only_appends_end_when_the_volumes_are_almost_full(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release({"replicaCount": 1, "nats": {"replicaCount": 1, "volume": {"size": "100Mi"}}}).objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    large, small = Records(kubernetes, "large"), Records(kubernetes, "small")
    large.create()
    assert "trim or delete streams" in large.fill()
    small.create()
    kubernetes.run("delete", ["hstream", "--host=hstream", "admin", "stream", "delete", "large", "--force"])
    small.append("room again")
    assert small.read("room again") == ["room again"]


def test_nats_peers_are_replaced_with_empty_disks_and_grow_to_five(kubernetes: Kubernetes) -> None:
    def apply(peers: int) -> None:
        kubernetes.apply(Release({"replicaCount": 1, "nats": {"replicaCount": peers}}).objects)

    apply(3)
    kubernetes.start_all()
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    records.append("before")
    for name in PEERS:
        kubernetes.lose(name)
        kubernetes.start(name)
        kubernetes.await_ready()
    assert records.read("before") == ["before"]

    apply(5)
    for number in (3, 4):
        kubernetes.start(f"hstream-nats-{number}")
    for name in [*reversed(PEERS), "hstream-0"]:
        kubernetes.replace(name)
        kubernetes.await_ready()
    records.append("after")
    assert records.read("after") == ["before", "after"]


def test_the_backup_job_keeps_the_newest_backups_and_restores_one(kubernetes: Kubernetes, tmp_path: Path) -> None:
    nats = {"replicaCount": 1, "passwordKeys": ["second"]}
    values = {"replicaCount": 1, "nats": nats, "backup": {"schedule": "@daily", "keep": 2}}
    kubernetes.apply(Release(values).objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    records.append("before")

    volume = tmp_path / "claims" / "hstream-backups"
    oldest, older, unfinished = (f"hstream-2020-01-0{day}-021500" for day in (1, 2, 3))
    foreign = "hstream-other-2020-01-01-021500"
    for name in (oldest, older, unfinished, foreign):
        (volume / name).mkdir(parents=True)
        (volume / name / ("metadata.zst" if name == unfinished else "manifest.json")).touch()
        shutil.chown(volume / name, 10001)
    newest = run_backup_job(kubernetes, "backup").split()[-1]
    assert sorted(path.name for path in volume.glob("hstream-*")) == [older, newest, foreign]

    records.append("lost")
    assert "done: " in run_backup_job(kubernetes, "restore", RESTORE_FOLDER=newest, RESTORE_NAME="restored")
    kubernetes.stop("hstream-0")
    kubernetes.apply(Release({**values, "store": {"name": "restored"}}).objects)
    kubernetes.start("hstream-0")
    kubernetes.await_ready()
    records.append("after")
    assert records.read("after") == ["before", "after"]


def test_tls_is_turned_on_and_running_pods_take_a_new_certificate_and_ca(
    kubernetes: Kubernetes, tmp_path: Path
) -> None:
    values = {"backup": {"schedule": "@daily"}}
    kubernetes.apply(Release(values).objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    records.append("plain")

    old, new = (issued(tmp_path / name, ["DNS:*.hstream-nats.prod.svc"]) for name in ("old", "new"))
    for name in NODES + PEERS:
        assert kubernetes.stop(name) == 0
    kubernetes.apply([secret("internal", **old), *Release({**values, "internalTls": {"secret": "internal"}}).objects])
    kubernetes.start_all()
    kubernetes.await_ready()
    records.append("encrypted")
    addresses = [kubernetes.pods[name].address for name in PEERS]
    assert {peer_certificate(address) for address in addresses} == {old["tls.crt"]}

    kubernetes.update_secret(secret("internal", **{**new, "ca.crt": old["ca.crt"] + new["ca.crt"]}))
    kubernetes.wait("a peer keeps its certificate", lambda: set(map(peer_certificate, addresses)) == {new["tls.crt"]})
    # New pods trust only the new CA, so they need the new certificate on every route and connection.
    kubernetes.update_secret(secret("internal", **new))
    for name in (PEERS[0], NODES[0]):
        kubernetes.replace(name)
        kubernetes.await_ready()
    assert "All 3 nodes" in kubernetes.finish("hstream-all-nodes-run")
    records.append("renewed")
    assert records.read("renewed") == ["plain", "encrypted", "renewed"]
    assert "backups on the volume" in run_backup_job(kubernetes, "backup")
