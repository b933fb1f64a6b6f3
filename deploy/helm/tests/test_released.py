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
#: The released commits, oldest first.
RELEASES = re.findall(r"^releases=\((.+)\)$", (REPOSITORY / "dev" / "releases.sh").read_text("utf-8"), re.M)[0].split()


@pytest.fixture(scope="module", params=RELEASES[-1:])
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The chart and its examples as they were released."""
    git = ["git", "-C", str(REPOSITORY), "archive", request.param, "deploy/helm"]
    archive = subprocess.run(git, capture_output=True)
    if archive.returncode != 0:
        pytest.skip(f"the released chart is not in this clone: {archive.stderr.decode()}")
    folder = tmp_path_factory.mktemp("released")
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
        files.extractall(folder)
    return folder / "deploy" / "helm"


def values(of: Path) -> Object:
    return yaml.safe_load(of.read_text(encoding="utf-8"))


def examples(released: Path) -> List[Object]:
    """No values, and the values of each example that the release came with."""
    found = [values(path) for path in sorted((released / "examples").glob("*.yaml"))]
    assert found
    return [{}, *found]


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
        elif each["kind"] == "Job":
            # A Job is immutable, so its name ends with a hash of its contents and of the version.
            continue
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


def test_upgrade_accepts_released_values_and_keeps_immutable_fields(released: Path) -> None:
    for given in examples(released):
        compare(Release(given, chart=released / "hstream"), Release(given))


def test_every_released_value_is_still_taken(released: Path) -> None:
    everything = values(released / "hstream" / "values.yaml")
    compare(Release(chart=released / "hstream"), Release(everything))


def test_an_upgrade_with_reuse_values_works(released: Path, tmp_path: Path) -> None:
    """With --reuse-values, Helm gives the new chart the old chart's defaults."""
    chart = tmp_path / "hstream"
    shutil.copytree(CHART, chart)
    shutil.copy(released / "hstream" / "values.yaml", chart / "values.yaml")
    for given in examples(released):
        reused, anew = Release(given, chart=chart), Release(given)
        # Each installation makes passwords of its own.
        objects = [[each for each in release.objects if each["kind"] != "Secret"] for release in (reused, anew)]
        assert objects[0] == objects[1], "new values have the same meaning when they are absent"
