"""The rustdoc JSON of several crates, with re-exports resolved across them."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Iterator, NamedTuple

Json = Any

NAMESPACES = {"function": "value", "constant": "value", "static": "value", "macro": "macro"}


def namespace(kind: str) -> str:
    return NAMESPACES.get(kind, "type")


@dataclass(frozen=True)
class Item:
    """An item of a crate in the workspace."""

    crate: Crate
    id: int

    @property
    def json(self) -> Json:
        return self.crate.index[str(self.id)]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_api(self) -> bool:
        """A hidden item is not API, unless it is also deprecated: then it was API in an earlier release."""
        return {"other": "#[doc(hidden)]"} not in self.json["attrs"] or self.json["deprecation"] is not None

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def children(self, ids: list[int | None]) -> list[Item]:
        """Omits private items, which are not in the index."""
        return [Item(self.crate, id) for id in ids if id is not None and str(id) in self.crate.index]


class Export(NamedTuple):
    """The target of a name in a module: an item of the workspace, or the path of an item of a dependency."""

    target: Item | str
    is_api: bool


class Crate:
    def __init__(self, workspace: Workspace, document: Json) -> None:
        self.workspace = workspace
        self.index: dict[str, Json] = document["index"]
        self.paths: dict[str, Json] = document["paths"]
        self.root = Item(self, document["root"])
        self.definitions = {
            (summary["kind"], *summary["path"]): Item(self, int(id))
            for id, summary in self.paths.items()
            if summary["crate_id"] == 0 and id in self.index
        }

    def resolve(self, id: int) -> Item | str:
        """Returns the definition of an id in this crate's JSON, or its path if the workspace does not document it."""
        if self.index.get(str(id), {}).get("crate_id") == 0:
            return Item(self, id)
        summary = self.paths.get(str(id))
        if summary is None:
            return "(private)"
        owner = self.workspace.crates.get(summary["path"][0])
        definition = owner.definitions.get((summary["kind"], *summary["path"])) if owner else None
        return definition or "::".join(summary["path"])


class Workspace:
    def __init__(self, folder: Path) -> None:
        self.crates = {file.stem: Crate(self, json.loads(file.read_bytes())) for file in sorted(folder.glob("*.json"))}
        if not self.crates:
            raise FileNotFoundError(f"no rustdoc JSON in {folder}")

    def impls(self) -> Iterator[Item]:
        """Yields the trait impls, including auto traits, but not the instances of blanket impls."""
        for crate in self.crates.values():
            for item in crate.index.values():
                impl = item["inner"].get("impl")
                if impl and impl["trait"] and not impl["blanket_impl"] and not impl["is_negative"]:
                    if item["crate_id"] == 0:
                        yield Item(crate, item["id"])


def exports(module: Item, importers: tuple[Item, ...] = ()) -> dict[tuple[str, str], Export]:
    """Returns the public names of a module, or the variants of an enum, by name and namespace."""
    named: dict[tuple[str, str], Export] = {}
    from_globs: dict[tuple[str, str], Export] = {}
    for item in module.children(module.inner["variants" if module.kind == "enum" else "items"]):
        if item.kind != "use":
            if item.kind != "impl" and not (item.kind == "module" and item.inner["is_stripped"]):
                named[item.name, namespace(item.kind)] = Export(item, item.is_api)
            continue
        use = item.inner
        target = use["source"] if use["id"] is None else module.crate.resolve(use["id"])
        if isinstance(target, str):
            kind = module.crate.paths.get(str(use["id"]), {}).get("kind", "")
            named[f"{target}::*" if use["is_glob"] else use["name"], namespace(kind)] = Export(target, item.is_api)
        elif not use["is_glob"]:
            named[use["name"], namespace(target.kind)] = Export(target, item.is_api and target.is_api)
        elif target not in importers:
            for key, export in exports(target, (*importers, module)).items():
                from_globs.setdefault(key, Export(export.target, export.is_api and item.is_api))
    return {**from_globs, **named}


def follow_aliases(target: Item | str) -> Item | str:
    """Returns the struct or enum of the workspace that a type alias names. Any other target is returned unchanged."""
    while isinstance(target, Item) and target.kind == "type_alias" and "resolved_path" in target.inner["type"]:
        aliased = target.crate.resolve(target.inner["type"]["resolved_path"]["id"])
        if isinstance(aliased, str):
            break
        target = aliased
    return target
