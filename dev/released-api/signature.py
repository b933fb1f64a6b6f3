"""Converts types and signatures to lists of tokens that two versions of a crate can compare.

Type aliases and `Self` are expanded, generic parameters are numbered, and lifetimes other than `'static` are dropped.
A type of the workspace stays an `Item`, so that the comparison can recognise it under another name.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Iterable, List, Union

from workspace import Crate, Item, Json

Tokens = List[Union[str, Item]]


def text(tokens: Tokens) -> str:
    return "".join(token.name if isinstance(token, Item) else token for token in tokens)


def joined(parts: Iterable[Tokens], separator: str = ", ") -> Tokens:
    return [token for part in parts if part for token in (separator, *part)][1:]


def type_parameters(generics: Json) -> list[Json]:
    return [parameter for parameter in generics["params"] if "lifetime" not in parameter["kind"]]


@dataclass(frozen=True)
class Scope:
    """The crate that ids refer to, and the values of the generic parameters."""

    crate: Crate
    parameters: dict[str, Tokens] = field(default_factory=dict)

    def with_generics(self, generics: Json, prefix: str) -> Scope:
        numbered: dict[str, Tokens] = {p["name"]: [f"{prefix}{n}"] for n, p in enumerate(type_parameters(generics))}
        return replace(self, parameters={**self.parameters, **numbered})

    def type(self, node: Json) -> Tokens:
        if node is None or node == "infer":
            return ["(", ")"] if node is None else ["_"]
        ((kind, value),) = node.items()
        if kind == "resolved_path":
            return self.path(value)
        if kind == "generic":
            return self.parameters.get(value, [value])
        if kind == "primitive":
            return [value]
        if kind in ("borrowed_ref", "raw_pointer"):
            sigil = "*" if kind == "raw_pointer" else "&'static " if value["lifetime"] == "'static" else "&"
            return [sigil + ("mut " if value["is_mutable"] else ""), *self.type(value["type"])]
        if kind == "tuple":
            return ["(", *joined(map(self.type, value)), ")"]
        if kind == "slice":
            return ["[", *self.type(value), "]"]
        if kind == "array":
            return ["[", *self.type(value["type"]), "; ", *self.parameters.get(value["len"], [value["len"]]), "]"]
        if kind == "impl_trait":
            return ["impl ", *self.bounds(value)]
        if kind == "dyn_trait":
            return ["dyn ", *joined(sorted((self.path(bound["trait"]) for bound in value["traits"]), key=text), " + ")]
        if kind == "function_pointer":
            return ["fn", *self.call([type for _, type in value["sig"]["inputs"]], value["sig"]["output"])]
        if kind == "qualified_path":
            return [*self.type(value["self_type"]), "::", value["name"]]
        raise ValueError(f"unknown kind of type in rustdoc's JSON: {kind}")

    def call(self, inputs: list[Json], output: Json) -> Tokens:
        return ["(", *joined(map(self.type, inputs)), ") -> ", *self.type(output)]

    def term(self, node: Json) -> Tokens:
        """A generic argument, or the value of an associated type."""
        if "type" in node:
            return self.type(node["type"])
        constant = node.get("const") or node.get("constant") if isinstance(node, dict) else None
        return self.parameters.get(constant["expr"], [constant["expr"]]) if constant else []

    def path(self, path: Json) -> Tokens:
        target = self.crate.resolve(path["id"])
        arguments = path["args"] or {}
        if "parenthesized" in arguments:
            return [target, *self.call(arguments["parenthesized"]["inputs"], arguments["parenthesized"]["output"])]
        angled = arguments.get("angle_bracketed", {"args": [], "constraints": []})
        values = [value for value in map(self.term, angled["args"]) if value]
        if isinstance(target, Item):
            scope = Scope(target.crate)
            for position, parameter in enumerate(type_parameters(target.inner["generics"])):
                default = parameter["kind"].get("type", {}).get("default")
                if position == len(values) and default:
                    values.append(scope.type(default))
                if position < len(values):
                    scope.parameters[parameter["name"]] = values[position]
            if target.kind == "type_alias":
                return scope.type(target.inner["type"])
        for constraint in angled["constraints"]:
            binding = constraint["binding"]
            value = self.term(binding["equality"]) if "equality" in binding else self.bounds(binding["constraint"])
            values.append([constraint["name"], " = ", *value])
        return [target, "<", *joined(values), ">"] if values else [target]

    def bounds(self, bounds: list[Json]) -> Tokens:
        parts: list[Tokens] = [["'static"] for bound in bounds if bound.get("outlives") == "'static"]
        for bound in (bound["trait_bound"] for bound in bounds if "trait_bound" in bound):
            parts.append(["?" if bound["modifier"] == "maybe" else "", *self.path(bound["trait"])])
        return joined(sorted(parts, key=text), " + ")

    def where_clause(self, generics: Json) -> Tokens:
        """All bounds in one form, whether the source has them on the parameters or in a `where` clause."""
        bounded = [
            ({"generic": parameter["name"]}, parameter["kind"]["type"]["bounds"])
            for parameter in generics["params"]
            if "type" in parameter["kind"] and not parameter["kind"]["type"]["is_synthetic"]
        ]
        predicates = (predicate.get("bound_predicate") for predicate in generics["where_predicates"])
        bounded += [(predicate["type"], predicate["bounds"]) for predicate in predicates if predicate]
        pairs = [(self.type(type), self.bounds([bound])) for type, bounds in bounded for bound in bounds]
        clauses: list[Tokens] = [[*type, ": ", *bound] for type, bound in pairs if bound]
        return [" where ", *joined(sorted(clauses, key=text))] if clauses else []


def scope_of(item: Item) -> Scope:
    """The scope of the members of a type, a trait or an impl."""
    scope = Scope(item.crate).with_generics(item.inner["generics"], "T")
    if item.kind == "impl":
        scope.parameters["Self"] = scope.type(item.inner["for"])
    elif item.kind != "trait":
        arguments = joined(scope.parameters.values())
        scope.parameters["Self"] = [item, "<", *arguments, ">"] if arguments else [item]
    return scope


def signature(item: Item, scope: Scope) -> Tokens:
    """The signature of a function, or the type of a field, a constant, a static or an alias."""
    inner = item.inner
    if item.kind == "struct_field":
        return scope.type(inner)
    if item.kind == "function":
        scope = scope.with_generics(inner["generics"], "U")
        inputs = inner["sig"]["inputs"]
        qualifiers = [f"{word} " for word in ("async", "unsafe") if inner["header"][f"is_{word}"]]
        keyword = "method" if inputs and inputs[0][0] == "self" else "fn"
        call = scope.call([type for _, type in inputs], inner["sig"]["output"])
        return [*qualifiers, keyword, *call, *scope.where_clause(inner["generics"])]
    if "generics" in inner:
        scope = scope.with_generics(inner["generics"], "U")
    if item.kind == "assoc_type" and inner["type"] is None:
        return scope.bounds(inner["bounds"])
    return scope.type(inner["type"])


def impl_header(impl: Item) -> Tokens:
    """`impl Trait for Type`, with the values of the associated types."""
    scope = scope_of(impl)
    header: Tokens = ["impl ", *scope.path(impl.inner["trait"]), " for ", *scope.parameters["Self"]]
    for member in sorted(impl.children(impl.inner["items"]), key=lambda member: member.name):
        if member.kind == "assoc_type":
            header += [f", {member.name} = ", *signature(member, scope)]
    return header
