"""Finds the changes between two versions of a workspace that can break a program written against the older one.

Not compared: lifetimes other than `'static`, the bounds of types and impls, the values of constants, the rules of
macros, the auto traits of `async fn` and `impl Trait` results, the versions of dependencies, and the impls of types
without a public path, which rustdoc omits.
"""

from __future__ import annotations

from collections import deque
from typing import Dict, NamedTuple, Tuple

from signature import Scope, Tokens, impl_header, scope_of, signature, text, type_parameters
from workspace import Item, Workspace, exports, follow_aliases

# Programs cannot name these traits on stable Rust, or hardly ever depend on them.
IGNORED_TRAITS = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"}
TYPES = ("struct", "enum", "union", "trait")

Members = Dict[str, Tuple[Item, Scope]]


class Break(NamedTuple):
    """`path` begins with the name of the crate. `detail` is printed, but the allow-list does not match on it."""

    path: str
    problem: str
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.path}: {self.problem}"


def find_breaks(old: Workspace, new: Workspace) -> list[Break]:
    comparison = Comparison()
    comparison.compare_paths(old, new)
    comparison.compare_items()
    comparison.compare_impls(old, new)
    return sorted(set(comparison.breaks))


def fields(item: Item) -> tuple[str, dict[str, Item], bool]:
    """Returns the form of a struct or variant, its public fields, and whether another crate can construct it."""
    kind = item.inner.get("kind", {"plain": item.inner})
    if isinstance(kind, str):
        return "unit", {}, item.is_exhaustive
    ((form, value),) = kind.items()
    ids = value if form == "tuple" else value["fields"]
    public = item.children(ids)
    has_private = len(public) < len(ids) if form == "tuple" else value["has_stripped_fields"]
    return form, {field.name: field for field in public}, item.is_exhaustive and not has_private


def members(item: Item) -> Members:
    """The associated items of a trait, or those of the inherent impls of a type."""
    owners = [item]
    if item.kind != "trait":
        owners = [impl for impl in item.children(item.inner["impls"]) if not impl.inner["trait"]]
    found: Members = {}
    # Two impls for different type arguments can have members of the same name. Only the first is compared.
    for owner in owners:
        for member in owner.children(owner.inner["items"]):
            found.setdefault(member.name, (member, scope_of(owner)))
    return found


def is_required(member: Item) -> bool:
    return not member.inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[member.kind]]


class Comparison:
    def __init__(self) -> None:
        self.breaks: list[Break] = []
        # The new type or trait for each old one.
        self.successors: dict[Item, Item] = {}
        # The old types and traits that are API.
        self.paths: dict[Item, str] = {}
        # The old items that have lost a path.
        self.removed: set[Item | str] = set()
        self.pending: deque[tuple[str, Item, Item]] = deque()
        self.seen: set[tuple[Item, Item]] = set()

    def report(self, path: str, problem: str, detail: str = "") -> None:
        self.breaks.append(Break(path, problem, detail))

    def enqueue(self, path: str, old: Item, new: Item) -> None:
        """An item with several paths is compared once, under the shortest."""
        if (old, new) not in self.seen:
            self.seen.add((old, new))
            self.pending.append((path, old, new))
            self.paths.setdefault(old, path)

    def compare_paths(self, old: Workspace, new: Workspace) -> None:
        """Visits every public path, breadth first, and pairs the old item with the new one."""
        modules: deque[tuple[str, Item, Item, bool]] = deque()
        for name, crate in old.crates.items():
            if name in new.crates:
                modules.append((name, crate.root, new.crates[name].root, True))
            else:
                self.report(name, "missing")
        visited: set[tuple[Item, Item, bool]] = set()
        while modules:
            prefix, old_module, new_module, module_is_api = modules.popleft()
            if (old_module, new_module, module_is_api) in visited:
                continue
            visited.add((old_module, new_module, module_is_api))
            new_exports = exports(new_module)
            for key, export in exports(old_module).items():
                path, is_api = f"{prefix}::{key[0]}", module_is_api and export.is_api
                if key not in new_exports:
                    self.removed.add(export.target)
                    if is_api:
                        self.report(path, "missing")
                    continue
                before, after = export.target, new_exports[key].target
                if isinstance(before, Item) and isinstance(after, Item) and before.kind == after.kind == "module":
                    modules.append((path, before, after, is_api))
                else:
                    self.pair(path, before, after, is_api)

    def pair(self, path: str, old: Item | str, new: Item | str, is_api: bool) -> None:
        if isinstance(old, Item) and old.kind in TYPES:
            definition = follow_aliases(new)
            if is_api and old.kind == "struct" and definition != new:
                form, _, is_constructible = fields(old)
                if is_constructible and form != "plain":
                    self.report(path, "constructor missing", "a type alias has no constructor; use `pub use`")
            new = definition
            if isinstance(new, Item) and self.successors.setdefault(old, new) != new and is_api:
                self.report(path, "no longer the same type as its other paths")
        if not is_api:
            return
        if isinstance(old, Item) and isinstance(new, Item):
            self.enqueue(path, old, new)
        elif old != new:
            self.report(path, "names another item")

    def compare_items(self) -> None:
        while self.pending:
            path, old, new = self.pending.popleft()
            if old.kind == "type_alias" and new.kind in TYPES:
                self.compare_tokens(path, signature(old, Scope(old.crate)), scope_of(new).parameters["Self"])
            elif old.kind != new.kind:
                self.report(path, "changed kind", f"{old.kind} -> {new.kind}")
                self.paths.pop(old, None)
            elif old.kind in TYPES:
                self.compare_type(path, old, new)
            elif old.kind in ("function", "constant", "static", "type_alias"):
                self.compare_signature(path, (old, Scope(old.crate)), (new, Scope(new.crate)))

    def compare_type(self, path: str, old: Item, new: Item) -> None:
        if len(type_parameters(old.inner["generics"])) != len(type_parameters(new.inner["generics"])):
            self.report(path, "changed type parameters")
        old_members, new_members = members(old), members(new)
        self.compare_members(path, old_members, new_members)
        if old.kind == "trait":
            self.compare_tokens(
                path, scope_of(old).bounds(old.inner["bounds"]), scope_of(new).bounds(new.inner["bounds"])
            )
            if old.inner["is_dyn_compatible"] and not new.inner["is_dyn_compatible"]:
                self.report(path, "no longer dyn compatible")
            for name, (member, _) in new_members.items():
                if is_required(member) and not (name in old_members and is_required(old_members[name][0])):
                    self.report(f"{path}::{name}", "new required item")
        elif old.kind == "enum":
            self.compare_variants(path, old, new)
        else:
            self.compare_fields(path, (old, scope_of(old)), (new, scope_of(new)))

    def compare_variants(self, path: str, old: Item, new: Item) -> None:
        before = {variant.name: variant for variant in old.children(old.inner["variants"])}
        after = {variant.name: variant for variant in new.children(new.inner["variants"])}
        for name, variant in before.items():
            if variant.is_api and name in after:
                self.compare_fields(f"{path}::{name}", (variant, scope_of(old)), (after[name], scope_of(new)))
            elif variant.is_api:
                self.report(f"{path}::{name}", "missing")
        if old.is_exhaustive:
            if not new.is_exhaustive:
                self.report(path, "no longer exhaustive")
            for name in after.keys() - before.keys():
                self.report(f"{path}::{name}", "new variant")

    def compare_fields(self, path: str, old: tuple[Item, Scope], new: tuple[Item, Scope]) -> None:
        old_form, before, was_constructible = fields(old[0])
        new_form, after, is_constructible = fields(new[0])
        self.compare_members(
            path,
            {name: (field, old[1]) for name, field in before.items()},
            {name: (field, new[1]) for name, field in after.items()},
        )
        has_path = not path.endswith(")")
        if not (has_path and was_constructible and all(field.is_api for field in before.values())):
            return
        if not is_constructible or old_form != new_form:
            self.report(path, "constructor missing")
        else:
            for name in after.keys() - before.keys():
                self.report(f"{path}::{name}", "new field")

    def compare_members(self, path: str, old: Members, new: Members) -> None:
        for name, member in old.items():
            if member[0].is_api and name in new:
                self.compare_signature(f"{path}::{name}", member, new[name])
            elif member[0].is_api:
                self.report(f"{path}::{name}", "missing")

    def compare_signature(self, path: str, old: tuple[Item, Scope], new: tuple[Item, Scope]) -> None:
        self.compare_tokens(path, signature(*old), signature(*new))
        if old[0].kind == new[0].kind == "function":
            if old[0].inner["header"]["is_const"] and not new[0].inner["header"]["is_const"]:
                self.report(path, "no longer const")

    def compare_tokens(self, path: str, old: Tokens, new: Tokens) -> None:
        if len(old) != len(new) or not all(self.is_same(path, *tokens) for tokens in zip(old, new)):
            self.report(path, "changed signature", f"{text(old)}  ->  {text(new)}")

    def is_same(self, path: str, old: Item | str, new: Item | str) -> bool:
        if isinstance(old, str) or isinstance(new, str):
            return old == new
        # A type without a public path is identified by the first signature that has it. Programs can use its fields.
        if old not in self.successors:
            self.successors[old] = new
            if old.is_api and old not in self.removed:
                self.enqueue(f"{path}::({old.name})", old, new)
        return self.successors[old] == new

    def compare_impls(self, old: Workspace, new: Workspace) -> None:
        present = {tuple(impl_header(impl)) for impl in new.impls()}
        for impl in old.impls():
            if not impl.is_api or impl.inner["trait"]["path"].split("::")[-1] in IGNORED_TRAITS:
                continue
            header = impl_header(impl)
            items = [token for token in header if isinstance(token, Item)]
            if items and all(item in self.paths and item in self.successors for item in items):
                if tuple(self.successors[t] if isinstance(t, Item) else t for t in header) not in present:
                    subject = next(token for token in header[header.index(" for ") :] + items if token in items)
                    assert isinstance(subject, Item)
                    self.report(self.paths[subject], f"missing {text(header)}")
