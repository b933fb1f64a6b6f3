"""Finds additions to the public API that would become promises by accident."""

from __future__ import annotations

from collections import deque

from compare import TYPES, Break, fields, members
from workspace import Item, Workspace, exports

CLIENT_CRATES = ("hstreamdb", "hstreamdb_proto")
# The API for embedding a server, which server-sim/README.md describes. It may grow.
EMBEDDING = tuple(
    f"hstream_server::{path}::" for path in ("node::Node", "node::NodeConfig", "node::StartError", "local_cluster")
)


def find_additions(old: Workspace, new: Workspace) -> list[Break]:
    """Reports new server internals that are not hidden, and new public types that cannot gain a field or a variant."""
    released = {path for paths in public_paths(old).values() for path in paths}
    # An item that has moved keeps its released path, as a hidden one.
    all_paths = public_paths(new, with_hidden=True)
    found = []
    for item, paths in public_paths(new).items():
        if released.intersection(all_paths[item]) or item.kind == "module":
            continue
        if not any(path.split("::")[0] in CLIENT_CRATES or f"{path}::".startswith(EMBEDDING) for path in paths):
            found.append(Break(paths[0], "new public internal", "mark it, or its module, #[doc(hidden)]"))
        elif is_closed(item):
            found.append(Break(paths[0], "new type that cannot grow", "mark it #[non_exhaustive]"))
    return sorted(found)


def is_closed(item: Item) -> bool:
    return item.is_exhaustive if item.kind == "enum" else item.kind == "struct" and fields(item)[2]


def hidden_members(item: Item) -> set[int]:
    """Returns the ids of the members whose `impl` block is hidden."""
    impls = item.children(item.inner.get("impls", []))
    return {id for impl in impls if not impl.is_api for id in impl.inner["items"]}


def public_paths(workspace: Workspace, with_hidden: bool = False) -> dict[Item, list[str]]:
    """Returns the paths of each item and method that is API, the shortest first."""
    paths: dict[Item, list[str]] = {}
    modules = deque((name, (crate.root,)) for name, crate in workspace.crates.items())
    while modules:
        prefix, ancestors = modules.popleft()
        for (name, _), (item, is_api) in exports(ancestors[-1]).items():
            if not (is_api or with_hidden) or isinstance(item, str) or item in ancestors:
                continue
            path = f"{prefix}::{name}"
            paths.setdefault(item, []).append(path)
            if item.kind == "module":
                modules.append((path, (*ancestors, item)))
            elif item.kind in TYPES:
                hidden = hidden_members(item)
                for member, _ in members(item).values():
                    if member.is_api and member.id not in hidden:
                        paths.setdefault(member, []).append(f"{path}::{member.name}")
    return paths
