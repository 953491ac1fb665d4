"""The JSON in which a package holds the shapes of its queries and the paths chosen for them.

Packages with a shared runtime outlive their compiler, so fields may only be appended.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from .query import Step
from .query_plan import Access, AccessPaths, Clause, Fold, Index, Route


def shape_text(steps: Sequence[Step], clauses: tuple[Clause, ...]) -> str:
    """Return the text that identifies a query among those of its slot."""
    # `Step("map")` and a map to the column "" have the same plan.
    steps = [step if any(step.columns) else step._replace(columns=()) for step in steps]
    return _dumps([list(map(_without_defaults, steps)), clauses])


def parse_shape(text: str) -> tuple[tuple[Step, ...], tuple[Clause, ...]]:
    """Return the steps and clauses of a `shape_text`."""
    steps, clauses = _tuples(json.loads(text))
    return tuple(Step(*fields) for fields in steps), clauses


def paths_text(paths: AccessPaths, indexes: Sequence[Index]) -> str:
    """Return access paths as text, with the position in `indexes` for each index."""

    def plain(value: Any) -> Any:
        if isinstance(value, Index):
            return indexes.index(value)
        return list(map(plain, _without_defaults(value))) if isinstance(value, tuple) else value

    return _dumps(plain(paths))


def parse_paths(text: str, indexes: Sequence[Index]) -> AccessPaths:
    """Return the access paths of a `paths_text`."""

    def access(fields: Any) -> Access:
        return Access(None if fields[0] is None else indexes[fields[0]], *fields[1:])

    def route(fields: Any) -> Route:
        return Route(fields[0] and tuple(map(access, fields[0])), *fields[1:])

    routes, groups, starts, fold = AccessPaths(*_tuples(json.loads(text)))
    return AccessPaths(
        tuple(map(route, routes)),
        groups and access(groups),
        starts and access(starts),
        fold and Fold(access(fold[0]), fold[1]),
    )


def _without_defaults(record: tuple[Any, ...]) -> list[Any]:
    """Return the fields of a tuple, up to the last one that differs from its default."""
    fields = list(record)
    for default in reversed(getattr(record, "_field_defaults", {}).values()):
        if fields[-1] != default:
            break
        fields.pop()
    return fields


def _dumps(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def _tuples(value: Any) -> Any:
    return tuple(map(_tuples, value)) if type(value) is list else value
