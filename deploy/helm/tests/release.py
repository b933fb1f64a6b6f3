"""Renders the chart with Helm."""

from __future__ import annotations

from functools import reduce
from operator import getitem
from pathlib import Path
from typing import Any, Dict, Iterator, List, Optional

import helm_python as helm
import yaml

Object = Dict[str, Any]
CHART = Path(__file__).parent.parent / "hstream"


class Release:
    """The objects that the chart renders for these values."""

    def __init__(
        self, values: Optional[Object] = None, name: str = "hstream", namespace: str = "prod", chart: Path = CHART
    ) -> None:
        with helm.Chart.load(chart) as loaded:
            self.files = loaded.render(values or {}, name=name, namespace=namespace)
        self.name, self.namespace = name, namespace
        self.objects: List[Object] = [
            each
            for path, text in self.files.items()
            if path.endswith(".yaml")
            for each in yaml.safe_load_all(text)
            if each
        ]

    def find(self, kind: str, name: str) -> Object:
        """The one object of this kind and name."""
        (found,) = (each for each in self.of_kind(kind) if each["metadata"]["name"] == name)
        return found

    def of_kind(self, kind: str) -> Iterator[Object]:
        return (each for each in self.objects if each["kind"] == kind)

    def names(self, kind: str) -> List[str]:
        return sorted(each["metadata"]["name"] for each in self.of_kind(kind))

    def pods(self) -> Dict[str, Object]:
        """Every pod and pod template, by the kind and name of its object, as `StatefulSet/hstream`."""
        paths = {"Pod": [], "StatefulSet": ["spec", "template"], "Job": ["spec", "template"]}
        paths["CronJob"] = ["spec", "jobTemplate", "spec", "template"]
        return {
            f"{kind}/{each['metadata']['name']}": reduce(getitem, path, each)
            for kind, path in paths.items()
            for each in self.of_kind(kind)
        }
