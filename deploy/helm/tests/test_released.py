"""Tests `helm upgrade` from the last released chart: old values work, and immutable fields do not change."""

from __future__ import annotations

import io
import re
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import Any, Dict, List

import pytest
import yaml
from release import CHART, Release

Object = Dict[str, Any]
REPOSITORY = CHART.parents[2]
#: Names of the value files that the release came with.
EXAMPLES = ["connectors", "external-nats", "monitored", "node-ports", "outside", "secured", "single-node"]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The chart and its examples as they were released."""
    script = (REPOSITORY / "dev" / "releases.sh").read_text(encoding="utf-8")
    releases = re.search(r"^releases=\((.+)\)$", script, re.MULTILINE)
    assert releases, "dev/releases.sh names the released commits"
    git = ["git", "-C", str(REPOSITORY), "archive", releases[1].split()[-1], "deploy/helm"]
    archive = subprocess.run(git, capture_output=True)
    if archive.returncode != 0:
        pytest.skip(f"the released chart is not in this clone: {archive.stderr.decode()}")
    folder = tmp_path_factory.mktemp("released")
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
        files.extractall(folder)
    return folder / "deploy" / "helm"


def values(of: Path) -> Object:
    return yaml.safe_load(of.read_text(encoding="utf-8"))


def fixed(release: Release) -> Object:
    """The fields of each object that are immutable or that other programs rely on."""
    found: Object = {}
    for each in release.objects:
        spec = each.get("spec", {})
        kept: List[str] = []
        if each["kind"] == "StatefulSet":
            kept = ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"]
        elif each["kind"] == "Service":
            kept = ["clusterIP", "type", "selector"]
        found[each["kind"], each["metadata"]["name"]] = {name: spec.get(name) for name in kept}
    return found


def compare(before: Release, after: Release) -> None:
    old, new = fixed(before), fixed(after)
    assert {name: new.get(name) for name in old} == old
    for kind in ("StatefulSet", "Service", "Secret"):
        assert before.names(kind) == after.names(kind)
    for each in before.of_kind("Secret"):
        assert set(each["data"]) <= set(after.find("Secret", each["metadata"]["name"])["data"])
    for each in before.of_kind("Service"):
        ports = {port["name"]: port["port"] for port in each["spec"]["ports"]}
        now = after.find("Service", each["metadata"]["name"])["spec"]["ports"]
        assert ports.items() <= {port["name"]: port["port"] for port in now}.items()


@pytest.mark.parametrize("example", ["", *EXAMPLES])
def test_an_upgrade_takes_the_released_values_and_leaves_what_cannot_change(released: Path, example: str) -> None:
    assert EXAMPLES == sorted(path.stem for path in (released / "examples").glob("*.yaml"))
    given = values(released / "examples" / f"{example}.yaml") if example else {}
    before = Release(given, chart=released / "hstream")
    compare(before, Release(given))


def test_every_released_value_is_still_taken(released: Path) -> None:
    everything = values(released / "hstream" / "values.yaml")
    compare(Release(chart=released / "hstream"), Release(everything))


@pytest.mark.parametrize("example", ["", *EXAMPLES])
def test_an_upgrade_with_reuse_values_works(released: Path, tmp_path: Path, example: str) -> None:
    """With --reuse-values, Helm gives the new chart the old chart's defaults."""
    chart = tmp_path / "hstream"
    shutil.copytree(CHART, chart)
    shutil.copy(released / "hstream" / "values.yaml", chart / "values.yaml")
    given = values(released / "examples" / f"{example}.yaml") if example else {}
    reused, anew = Release(given, chart=chart), Release(given)
    # Each installation makes passwords of its own.
    objects = [[each for each in release.objects if each["kind"] != "Secret"] for release in (reused, anew)]
    assert objects[0] == objects[1], "new values have the same meaning when they are absent"
