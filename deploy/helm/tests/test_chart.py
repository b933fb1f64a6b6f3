"""Tests of the objects that the chart renders. No processes are started."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import Any, Dict, List

import helm_python as helm
import kubernetes_validate
import pytest
import yaml
from release import CHART, Release

Object = Dict[str, Any]
EXAMPLES = sorted((CHART.parent / "examples").glob("*.yaml"))
#: The oldest supported Kubernetes version, and the newest one with schemas.
VERSIONS = ["1.28", "1.37"]


def values(of: Path) -> Object:
    return yaml.safe_load(of.read_text(encoding="utf-8"))


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("example", [CHART / "values.yaml", *EXAMPLES], ids=lambda path: path.stem)
def test_helm_and_kubernetes_take_every_example(example: Path, version: str) -> None:
    given = values(example)
    report = helm.lint(CHART, given, strict=True, kube_version=f"{version}.0")
    # The chart has no icon, which is only recommended.
    assert [each for each in report["messages"] if "icon" not in each["error"]] == []
    assert report["errors"] == []
    objects = Release(given).objects
    assert {"StatefulSet", "Service", "ConfigMap"} <= {each["kind"] for each in objects}
    for each in objects:
        # Custom resources have their own schemas.
        if each["apiVersion"].partition("/")[0] not in ("monitoring.coreos.com", "cert-manager.io"):
            kubernetes_validate.validate(each, version, strict=True)


def test_the_oldest_version_is_the_one_that_the_chart_names() -> None:
    assert values(CHART / "Chart.yaml")["kubeVersion"] == f">={VERSIONS[0]}.0-0"


def test_the_chart_is_for_the_release_of_this_repository() -> None:
    workspace = (CHART.parents[2] / "Cargo.toml").read_text(encoding="utf-8")
    version = re.search(r'\[workspace\.package\]\nversion = "(.+)"', workspace)
    assert version and values(CHART / "Chart.yaml")["appVersion"] == version[1]


def test_the_schema_knows_every_value_and_no_other() -> None:
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))

    def compare(described: Object, defaults: Any, path: str) -> None:
        if "$ref" in described:
            described = schema["definitions"][described["$ref"].rpartition("/")[2]]
        if "properties" not in described:
            return
        assert described["propertyNames"]["enum"] == list(described["properties"]), path
        assert set(described["properties"]) == set(defaults), path
        for name, value in defaults.items():
            compare(described["properties"][name], value, f"{path}/{name}")

    defaults = values(CHART / "values.yaml")
    # Free sections of a file with a schema of its own.
    defaults["config"] = dict.fromkeys(["hserver", "hstore", "store"])
    # A parent chart sets these.
    defaults.update(dict.fromkeys(["global", "enabled"]))
    # Values of the manual of release 1.0, which have no effect.
    defaults["edition"] = defaults["postgres"]["edition"] = None
    compare(schema, defaults, "")


@pytest.mark.parametrize(
    ("given", "answer"),
    [
        ({"replicas": 3}, ["invalid propertyName 'replicas'", "'replicaCount'"]),
        ({"replicaCount": "3"}, ["/replicaCount", "got string, want integer"]),
        ({"store": {"type": "disk"}}, ["/store/type", "must be one of 'nats', 'external', 'volume'"]),
        ({"nats": {"replicaCount": 2}}, ["/nats/replicaCount", "must be one of 1, 3, 5"]),
        ({"nats": {"volume": {"size": "20GB"}}}, ["/nats/volume/size", "(Mi|Gi|Ti)"]),
        ({"store": {"type": "volume"}}, ["replicaCount: 3 nodes cannot share one volume. Set replicaCount: 1"]),
        ({"store": {"type": "external"}}, ["store.external.url", "required with store.type: external"]),
        (
            {"store": {"type": "external", "external": {"url": "nats://me:secret@nats"}}},
            ["store.external.url", "into a Secret under the key `url`"],
        ),
        (
            {"store": {"type": "external", "external": {"url": "nats://nats/orders"}}},
            ["Set the store's name in store.name"],
        ),
        ({"store": {"external": {"url": "nats://nats"}}}, ["no effect while store.type is nats"]),
        ({"backup": {"schedule": "daily"}}, ["/backup/schedule", "does not match"]),
        (
            {"replicaCount": 1, "store": {"type": "volume"}, "backup": {"schedule": "@daily"}},
            ["backup.schedule", "snapshots of the node's volume"],
        ),
        ({"nats": {"goMemLimit": "3Gi"}}, ["/nats/goMemLimit", "does not match"]),
        (
            {"nats": {"resources": {"limits": {"memory": "2 GB"}}}},
            ["nats.resources.limits.memory: 2 GB is not a quantity such as 2Gi"],
        ),
        ({"nats": {"passwordKeys": ["gossip-key"]}}, ["/nats/passwordKeys/0"]),
        ({"outside": {"type": "Ingress"}}, ["/outside/type", "must be one of 'LoadBalancer', 'NodePort'"]),
        ({"tls": {"clientCertificates": True}}, ["Name a Secret with tls.crt, tls.key and ca.crt in tls.secret"]),
        ({"internalTls": {"secret": "a", "certManager": True}}, ["either secret or certManager"]),
        ({"internalTls": {"secret": "a"}, "tls": {"secret": "a"}}, ["a Secret and a CA of its own"]),
        ({"overlays": {"peers": {}}}, ["'peers'", "'nats'"]),
        ({"overlays": {"nodes": {"container": {"env": [{"name": "A", "value": 443}]}}}}, ["/env/0/value", "string"]),
        ({"overlays": {"nats": {"spec": {"nodeSelector": {"ssd": True}}}}}, ["/nodeSelector/ssd", "string"]),
        ({"overlays": {"nodes": {"env": []}}}, ["'env'", "'container'"]),
        ({"overlays": {"jobs": {"metadata": {"labels": {"a": True}}}}}, ["/overlays/jobs/metadata/labels/a", "string"]),
        (
            {"overlays": {"nats": {"metadata": {"labels": {"app.kubernetes.io/name": "nats"}}}}},
            ["overlays.nats.metadata.labels", "selects its pods by app.kubernetes.io/name"],
        ),
        ({"config": {"hserver": {"port": 7000}}}, ["config.hserver.port: the chart sets it"]),
        ({"config": {"hserver": {"tokens": ["x"]}}}, ["config.hserver.tokens", "tokens.secret"]),
        ({"config": {"hserver": {"http-hosts": ["x"]}}}, ["config.hserver.http-hosts", "httpHosts"]),
        ({"postgres": {"enabled": True}}, ["the port needs TLS", "postgres.allowPlaintext"]),
        ({"edition": 2027}, ["edition: 2027 is not supported", "remove the value"]),
        ({"postgres": {"edition": "none"}}, ["postgres.edition: none is not supported"]),
        ({"config": {"hserver": {"edition": 2027}}}, ["config.hserver.edition: 2027 is not supported"]),
        ({"httpHosts": ["https://console.example.com"]}, ["/httpHosts/0", "does not match"]),
        ({"config": {"store": {"url": "nats://x"}}}, ["config.store.url", "store.external"]),
        ({"config": {"server": {}}}, ["'server'", "'hserver'"]),
        ({"connectors": {"images": [{"name": "faker"}]}}, ["/connectors/images/0", "'image', 'path'"]),
        (
            {"replicaCount": 1, "store": {"type": "volume"}, "connectors": {"volume": {"emptyDir": {}}}},
            ["connectors.volume", "on the store's volume"],
        ),
    ],
    ids=str,
)
def test_invalid_values_are_refused_with_advice(given: Object, answer: List[str]) -> None:
    with pytest.raises(helm.HelmError) as refused:
        Release(given)
    assert [word for word in answer if word not in str(refused.value)] == [], refused.value
    assert "secret@" not in str(refused.value)


def test_scaling_does_not_change_the_pod_template() -> None:
    def pods(count: int) -> Object:
        return Release({"replicaCount": count}).find("StatefulSet", "hstream")["spec"]["template"]

    assert pods(3) == pods(5) == pods(20)


@pytest.mark.parametrize("example", [CHART / "values.yaml", *EXAMPLES], ids=lambda path: path.stem)
def test_every_pod_fits_the_strictest_policy_of_kubernetes(example: Path) -> None:
    for pod in (each["spec"] for each in Release(values(example)).pods().values()):
        assert pod["securityContext"]["runAsNonRoot"] and pod["securityContext"]["runAsUser"] > 0
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert not pod["enableServiceLinks"] and not pod["automountServiceAccountToken"]
        for container in pod["containers"] + pod.get("initContainers", []):
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }
            assert set(container["resources"]["requests"]) == {"cpu", "memory"}, "a resource quota needs both"


def test_a_service_mesh_can_skip_every_pod_and_knows_the_internal_ports() -> None:
    annotations = {"sidecar.istio.io/inject": "false"}
    release = Release({"backup": {"schedule": "@daily"}, "podAnnotations": annotations})
    assert len(release.pods()) == 5
    for pod in release.pods().values():
        assert annotations.items() <= pod["metadata"]["annotations"].items()
    assert release.names("Job") != Release({"backup": {"schedule": "@daily"}}).names("Job"), "a Job cannot be changed"
    ports = [
        port for name in ("hstream-nodes", "hstream-nats") for port in release.find("Service", name)["spec"]["ports"]
    ]
    assert {port["port"] for port in ports if port.get("appProtocol") == "tcp"} == {4222, 6222, 6571}


@pytest.mark.parametrize("enabled", [True, False])
def test_the_chart_is_a_dependency_with_a_condition(enabled: bool, tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts" / "hstream")
    dependency = {"name": "hstream", "version": "*", "condition": "hstream.enabled"}
    parent = {"apiVersion": "v2", "name": "parent", "version": "0.1.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent), encoding="utf-8")
    release = Release({"hstream": {"enabled": enabled}}, chart=tmp_path)
    assert bool(release.names("StatefulSet")) == enabled


def test_statefulsets_have_a_disruption_budget_and_anti_affinity() -> None:
    release = Release()
    for name in ("hstream", "hstream-nats"):
        described = release.find("StatefulSet", name)["spec"]
        budget = release.find("PodDisruptionBudget", name)["spec"]
        assert budget["maxUnavailable"] == 1
        assert budget["selector"] == described["selector"]
        (term,) = described["template"]["spec"]["affinity"]["podAntiAffinity"].values()
        assert term[0]["podAffinityTerm"]["labelSelector"] == described["selector"]


def test_existing_secret_replaces_the_generated_one() -> None:
    made = Release().find("Secret", "hstream")["data"]
    assert set(made) == {"gossip-key", "nats-password"}
    assert made != Release().find("Secret", "hstream")["data"], "each installation has its own"
    given = Release({"existingSecret": "mine"})
    assert given.names("Secret") == []
    for each in given.of_kind("StatefulSet"):
        assert '"mine"' in json.dumps(each)


def test_a_single_node_needs_nothing_but_its_volume() -> None:
    release = Release(values(CHART.parent / "examples" / "single-node.yaml"))
    assert release.names("StatefulSet") == ["hstream"]
    assert release.names("Secret") == release.names("PodDisruptionBudget") == []
    (claim,) = release.find("StatefulSet", "hstream")["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"] == {"storage": "50Gi"}


def test_large_numbers_get_into_the_configuration_as_they_are() -> None:
    release = Release({"config": {"hserver": {"file-log-size": 209715200, "cluster-name": "old"}}})
    text = release.find("ConfigMap", "hstream")["data"]["config.yaml"]
    assert '"file-log-size": 209715200' in text
    assert '"cluster-name": "old"' in text, "what is given wins"


def test_hosts_of_an_ingress_get_into_the_configuration() -> None:
    def server(given: Object) -> Object:
        return json.loads(Release(given).find("ConfigMap", "hstream")["data"]["config.yaml"])["hserver"]

    assert server({"httpHosts": ["console.example.com"]})["http-hosts"] == ["console.example.com"]
    assert "http-hosts" not in server({})


def test_optional_server_settings_get_into_the_configuration() -> None:
    def server(given: Object) -> Object:
        return json.loads(Release(given).find("ConfigMap", "hstream")["data"]["config.yaml"])["hserver"]

    assert server({"logFormat": "json"})["log-format"] == "json"
    postgres = {"enabled": True, "allowPlaintext": True}
    plain = server({"postgres": postgres})
    assert (plain["edition"], plain["postgres-edition"]) == (2028, 2028), "pods of release 1.0 read the file, too"
    for year in (2028, "2028", ""):
        assert server({"edition": year, "postgres": {**postgres, "edition": year}}) == plain
    assert server({"sqlDialect": 1})["sql-dialect"] == 1
    assert server({"memoryLimit": "512Mi"})["memory-limit"] == "512Mi"
    assert server({"maxStateSize": "8Gi"})["max-state-size"] == "8Gi"
    assert "max-state-size" not in server({})
    assert server({"pauseQueries": True})["pause-queries"] is True
    assert server({"pauseConnectors": True})["pause-connectors"] is True
    mutual = {"secret": "tls", "clientCertificates": True}
    assert "webhooks-without-client-cert" not in server({"tls": mutual})
    assert server({"tls": {**mutual, "webhooksWithoutClientCertificate": True}})["webhooks-without-client-cert"] is True
    io = server({"connectors": {"allowedHosts": ["db:5432"], "exportPath": "/exports"}})["hstream-io"]
    assert (io["allowed-hosts"], io["export-path"]) == (["db:5432"], "/exports")
    assert not {"allowed-hosts", "export-path"} & set(server({})["hstream-io"])
    optional = {"log-format", "sql-dialect", "memory-limit", "pause-queries", "pause-connectors", "postgres-port"}
    assert not optional & set(server({})), "nodes of an earlier release do not know the keys"


def test_only_a_release_without_tokens_or_tls_starts_its_nodes_as_insecure() -> None:
    tokens, tls = {"tokens": {"secret": "t"}}, {"tls": {"secret": "s"}}
    plaintext = {"postgres": {"enabled": True, "allowPlaintext": True}}
    for values, is_insecure in [
        ({}, True),
        (tokens, True),
        (tls, True),
        ({**tokens, **tls, **plaintext}, True),
        ({**tokens, **tls}, False),
        ({"tls": {"secret": "s", "clientCertificates": True}}, False),
    ]:
        (container,) = Release(values).find("StatefulSet", "hstream")["spec"]["template"]["spec"]["containers"]
        assert ({"name": "HSTREAM_INSECURE", "value": "true"} in container["env"]) == is_insecure, values


def test_the_postgres_port_is_reachable_through_the_service_and_the_network_policy() -> None:
    release = Release({"postgres": {"enabled": True, "allowPlaintext": True}, "networkPolicy": {"enabled": True}})
    server = json.loads(release.find("ConfigMap", "hstream")["data"]["config.yaml"])["hserver"]
    assert (server["postgres-address"], server["postgres-allow-plaintext"]) == (server["bind-address"], True)
    port = server["postgres-port"]
    (container,) = release.find("StatefulSet", "hstream")["spec"]["template"]["spec"]["containers"]
    assert {"name": "postgres", "containerPort": port} in container["ports"]
    service = release.find("Service", "hstream")["spec"]
    assert {"name": "postgres", "port": port, "targetPort": "postgres"} in service["ports"]
    assert {"port": port} in release.find("NetworkPolicy", "hstream")["spec"]["ingress"][0]["ports"]


def test_a_node_of_a_cluster_serves_until_the_service_has_dropped_it() -> None:
    def pod(given: Object) -> Object:
        return Release(given).find("StatefulSet", "hstream")["spec"]["template"]["spec"]

    clustered, max_shutdown_seconds = pod({}), 15
    program, seconds = clustered["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
    assert program == "sleep"
    assert 0 < int(seconds) < clustered["terminationGracePeriodSeconds"] - max_shutdown_seconds
    # No other node could take the connections, so a pause would only lengthen the outage.
    assert "lifecycle" not in pod(values(CHART.parent / "examples/single-node.yaml"))["containers"][0]


def test_copies_of_new_streams_get_into_the_configuration() -> None:
    def store(given: Object) -> Object:
        return json.loads(Release({"store": given}).find("ConfigMap", "hstream")["data"]["config.yaml"])["store"]

    chosen = store({"streamReplicas": 3, "minStreamReplicas": 2})
    assert (chosen["stream-replicas"], chosen["min-stream-replicas"]) == (3, 2)
    assert not {"stream-replicas", "min-stream-replicas"} & set(store({})), (
        "nodes of an earlier release take the file, too"
    )


def test_nodes_and_backups_get_the_files_for_an_external_store() -> None:
    external = {"url": "tls://nats", "tlsSecret": "authority", "credentialsSecret": "user"}
    release = Release({"store": {"type": "external", "external": external}, "backup": {"schedule": "@daily"}})
    job = release.find("CronJob", "hstream-backup")["spec"]["jobTemplate"]
    for name, owner in (("hstream", release.find("StatefulSet", "hstream")), ("hstream-backup", job)):
        pod = owner["spec"]["template"]["spec"]
        secrets = {each["name"]: each.get("secret", {}).get("secretName") for each in pod["volumes"]}
        mounts = {each["mountPath"]: secrets[each["name"]] for each in pod["containers"][0]["volumeMounts"]}
        store = json.loads(release.find("ConfigMap", name)["data"]["config.yaml"])["store"]
        assert mounts[store["credentials-path"].removesuffix("/nats.creds")] == "user"
        assert mounts[store["tls-ca-path"].removesuffix("/ca.crt")] == "authority"


def test_clients_outside_get_a_load_balancer_for_each_node() -> None:
    release = Release(values(CHART.parent / "examples" / "outside.yaml"))
    for number in range(3):
        service = release.find("Service", f"hstream-{number}-outside")
        assert service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == f"hstream-{number}"
        name = service["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"]
        assert name == f"hstream-{number}.hstream.example.com"


def test_outside_clients_get_a_node_port_for_each_node() -> None:
    release = Release(values(CHART.parent / "examples" / "node-ports.yaml"))
    for number in range(3):
        service = release.find("Service", f"hstream-{number}-outside")
        assert service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == f"hstream-{number}"
        (port,) = service["spec"]["ports"]
        assert port["nodePort"] == port["port"] == port["targetPort"] == 31580 + number
        annotations = service["metadata"]["annotations"]
        assert annotations["external-dns.alpha.kubernetes.io/hostname"] == "hstream.example.com"


def test_certificate_covers_every_advertised_name() -> None:
    def names(given: Object) -> List[str]:
        release = Release({"tls": {"certManager": {"issuer": "ours", "names": ["console.example.com"]}}, **given})
        spec = release.find("Certificate", "hstream")["spec"]
        assert spec["issuerRef"] == {"name": "ours", "kind": "Issuer", "group": "cert-manager.io"}
        pod = release.find("StatefulSet", "hstream")["spec"]["template"]["spec"]
        assert spec["secretName"] in [each.get("secret", {}).get("secretName") for each in pod["volumes"]]
        return spec["dnsNames"] + spec.get("ipAddresses", [])

    inside = names({})
    assert {"hstream", "hstream.prod.svc", "*.hstream-nodes.prod.svc", "console.example.com"} <= set(inside)
    told = {"domain": "example.com"}
    assert set(names({"outside": told})) - set(inside) == {"*.example.com"}
    assert set(names({"outside": {**told, "type": "NodePort"}})) - set(inside) == {"example.com"}
    assert set(names({"outside": {"domain": "10.1.2.3", "type": "NodePort"}})) - set(inside) == {"10.1.2.3"}
    assert Release({"tls": {"secret": "mine"}}).names("Certificate") == []


def test_grafana_finds_the_dashboard() -> None:
    found = Release({"monitoring": {"dashboard": True}}).find("ConfigMap", "hstream-dashboard")
    assert found["metadata"]["labels"]["grafana_dashboard"] == "1"
    dashboard = (CHART.parents[1] / "grafana" / "hstream.json").read_text(encoding="utf-8")
    assert found["data"] == {"hstream.json": dashboard}


def test_panels_and_their_queries_have_unique_ids() -> None:
    panels = json.loads((CHART / "dashboard.json").read_text(encoding="utf-8"))["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    for panel in panels:
        ids = [target["refId"] for target in panel.get("targets", [])]
        assert len(set(ids)) == len(ids), panel["title"]


def test_service_monitor_scrapes_each_node_once_with_credentials() -> None:
    examples = [values(CHART.parent / "examples" / f"{name}.yaml") for name in ("secured", "monitored")]
    release = Release({**examples[0], **examples[1]})
    monitor = release.find("ServiceMonitor", "hstream")
    assert monitor["metadata"]["labels"]["release"] == "kube-prometheus-stack"
    (endpoint,) = monitor["spec"]["endpoints"]
    wanted = monitor["spec"]["selector"]["matchLabels"].items()
    services = [each for each in release.of_kind("Service") if wanted <= each["metadata"]["labels"].items()]
    assert len(services) == 2
    ports = [port for each in services for port in each["spec"]["ports"] if port["name"] == endpoint["port"]]
    (container,) = release.find("StatefulSet", "hstream")["spec"]["template"]["spec"]["containers"]
    assert [port["targetPort"] for port in ports] == ["http"]
    assert {"name": "http", "containerPort": 6572} in container["ports"]
    assert endpoint["authorization"]["credentials"] == {"name": "hstream-tokens", "key": "token"}
    assert endpoint["scheme"] == "https" and endpoint["tlsConfig"]["serverName"] == "hstream.prod.svc"
    assert release.find("PrometheusRule", "hstream")["spec"] == values(CHART.parents[1] / "prometheus" / "alerts.yaml")
    assert Release().names("ServiceMonitor") == Release().names("PrometheusRule") == []


def test_ports_between_pods_are_closed_to_others_if_asked_for() -> None:
    assert Release().names("NetworkPolicy") == [], "what reaches NATS today still does after an upgrade"

    def let_in(release: Release, name: str) -> Dict[int, List[str]]:
        """The allowed sources of each port: the chart's components, other pods, or all."""
        described = release.find("NetworkPolicy", name)["spec"]
        assert described["podSelector"] == release.find("StatefulSet", name)["spec"]["selector"]
        callers: Dict[int, List[str]] = {}
        for rule in described["ingress"]:
            assert rule.get("from") != [], "an empty list lets all in"
            for caller in rule.get("from", ["all"]):
                labels = {} if caller == "all" else next(iter(caller.values()))["matchLabels"]
                kind = "all" if caller == "all" else labels.get("app.kubernetes.io/component", "others")
                for port in rule["ports"]:
                    callers.setdefault(port["port"], []).append(kind)
        return callers

    closed = Release({"networkPolicy": {"enabled": True}})
    assert let_in(closed, "hstream") == {6570: ["all"], 6572: ["all"], 6571: ["node", "node"]}
    assert let_in(closed, "hstream-nats") == {4222: ["node"], 6222: ["nats"]}
    secured = Release(values(CHART.parent / "examples" / "secured.yaml"))
    assert let_in(secured, "hstream-nats") == {4222: ["node", "others"], 6222: ["nats"], 8222: ["others"]}
    measured = Release({"networkPolicy": {"enabled": True}, "nats": {"exporter": {"enabled": True}}})
    assert let_in(measured, "hstream-nats") == {4222: ["node"], 6222: ["nats"], 7777: ["all"]}
    backed_up = Release({"networkPolicy": {"enabled": True}, "backup": {"schedule": "@daily"}})
    assert let_in(backed_up, "hstream-nats") == {4222: ["node", "backup"], 6222: ["nats"]}
    by_port = Release({"networkPolicy": {"enabled": True}, "outside": {"domain": "example.com", "type": "NodePort"}})
    ports = by_port.find("NetworkPolicy", "hstream")["spec"]["ingress"][0]["ports"]
    assert ports[-1] == {"port": 31580, "endPort": 31582}
    outside = Release({"networkPolicy": {"enabled": True}, "outside": {"domain": "example.com"}})
    (container,) = outside.find("StatefulSet", "hstream")["spec"]["template"]["spec"]["containers"]
    assert {port["containerPort"] for port in container["ports"]} == set(let_in(outside, "hstream"))


def test_names_fit_however_long_the_release_is_called() -> None:
    release = Release({"backup": {"schedule": "@daily"}}, name="a-release-with-the-longest-name-that-helm-accepts-153")
    assert max(len(name) for name in release.names("StatefulSet") + release.names("CronJob")) <= 52
    assert max(len(name) for name in release.names("Job")) <= 63


def test_image_has_the_binaries_and_the_user_of_the_pods() -> None:
    image = (CHART.parent / "Containerfile").read_text(encoding="utf-8")
    release = Release(name="hstream")
    node, test = release.find("StatefulSet", "hstream"), release.find("Pod", "hstream-all-nodes-run")
    pods = [node["spec"]["template"]["spec"], test["spec"]]
    for pod in pods:
        assert f"target/release/{pod['containers'][0]['command'][0]} " in image
        assert f"USER {pod['securityContext']['runAsUser']}:{pod['securityContext']['runAsGroup']}" in image
    for package in re.findall(r"-p (\S+)", image):
        manifests = [*CHART.parents[2].glob("*/Cargo.toml"), *CHART.parents[2].glob("server-sim/crates/*/Cargo.toml")]
        assert any(f'name = "{package}"' in each.read_text(encoding="utf-8") for each in manifests), package


def test_manual_names_only_existing_values_and_files() -> None:
    repository = CHART.parents[2]
    pages = ["docs/guides/operations/kubernetes.md", "docs/reference/server/kubernetes.md"]
    manual = "".join((repository / page).read_text(encoding="utf-8") for page in pages)
    table = re.findall(r"^\| (`[a-zA-Z.`, ]+`) \|", manual, re.MULTILINE)
    named = re.findall(r"`([a-zA-Z.]+)`", " ".join(table)) + re.findall(r"--set ([a-zA-Z.]+)=", manual)
    assert len(named) > 10
    for name in named:
        value = values(CHART / "values.yaml")
        for part in name.split("."):
            assert part in value, name
            value = value[part]
    for path in re.findall(r"(?:deploy|dev|server-sim)/[\w./-]+\w", manual):
        assert (repository / path).exists(), path
