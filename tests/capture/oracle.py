"""Keeps every state that the source has had, and finds the one that a copy shows."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Mapping, Sequence

from server import Row


def digest(rows: Sequence[Row], columns: Sequence[str]) -> int:
    """A missing column counts as NULL. Further columns are ignored, because a sink keeps dropped ones."""
    return hash(tuple(sorted(tuple(str(row.get(column)) for column in columns) for row in rows)))


@dataclass(frozen=True)
class Version:
    columns: tuple[str, ...]
    digest: int


class Oracle:
    def __init__(self) -> None:
        self._states: list[dict[str, Version]] = [{}]
        #: For each state, the versions that its tables had before migrations which a source may not have seen yet.
        self._replaced: list[dict[str, list[Version]]] = [{}]

    @property
    def newest(self) -> int:
        return len(self._states) - 1

    def record(self, changed: Mapping[str, Sequence[Row]], is_logged: bool) -> None:
        """Adds the state after a transaction. No table of the source is ever empty."""
        versions = {name: Version(tuple(rows[0]), digest(rows, tuple(rows[0]))) for name, rows in changed.items()}
        before = self._states[-1]
        replaced = {name: old for name, old in self._replaced[-1].items() if name not in changed}
        if not is_logged:
            for name in changed:
                replaced[name] = [*self._replaced[-1].get(name, []), before[name]]
        self._replaced.append(replaced)
        self._states.append({**before, **versions})

    def note_migrations_seen(self) -> None:
        self._replaced[-1] = {}

    def find(self, copies: Mapping[str, Sequence[Row]], allows_unseen_migrations: bool = False) -> int | None:
        """The number of the newest state in which the source had all these rows at once."""
        digests: dict[tuple[str, tuple[str, ...]], int] = {}

        def matches(name: str, version: Version | None) -> bool:
            if version is None:
                return False
            if (name, version.columns) not in digests:
                digests[name, version.columns] = digest(copies[name], version.columns)
            return digests[name, version.columns] == version.digest

        def is_in_state(name: str, number: int) -> bool:
            replaced = self._replaced[number].get(name, []) if allows_unseen_migrations else []
            return any(matches(name, version) for version in [self._states[number].get(name), *replaced])

        for number in range(self.newest, -1, -1):
            if all(is_in_state(name, number) for name in copies):
                return number
        return None
