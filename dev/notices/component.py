"""A piece of third-party code in a package."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Component:
    #: With the version, if the repository fixes it.
    name: str
    #: An SPDX expression.
    licence: str
    #: Where to get the source code, which MPL-2.0 requires.
    source: str
    texts: list[str]
