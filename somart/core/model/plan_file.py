"""Decodes the `_NAME_plans.json` of a cell's module (docs/internals/generated-code.md).

A record is an object with the fields that differ from their defaults. Packages with a shared
runtime outlive their compiler, so fields may be added but never renamed.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from typing import Any

from ..base.data_files import frozen, read_json
from .index_spec import step_text
from .query import Alternatives, Columns, Criterion, Shape, Step
from .query_plan import Access, AccessPaths, Fold, Index, Route
from .read_plan import COMPARE, QUERY, QueryRead, Term, Terms
from .row_expression import step_of

Record = Mapping[str, Any]

_EXPRESSION_NAME = re.compile(r"\$\w+")


class PlanFile:
    """The plans of one module. Those of a slot or a handler are decoded on their first use."""

    def __init__(self, module: Mapping[str, Any], filename: str) -> None:
        self._data = read_json(module, filename)
        self.column = cache(self._column)
        self.shape = cache(self._named_shape)

    def layout(self, slot: str) -> dict[str, Any]:
        """Return the keywords of a `SlotDecl` that the compiler derived."""
        record = dict(self._data["slots"][slot])
        plans = record.pop("plans", ())
        indexes = [self._index(index) for index in record.pop("indexes", ())]
        return {
            **frozen(record),
            "indexes": tuple(map(str, indexes)),
            "access_paths": partial(self._access_paths, plans, indexes),
        }

    def read_plan(self, handler: str) -> Callable[[], Terms]:
        """Return a function that decodes the read plan of a handler."""
        return lambda: Terms(map(self._term, self._data["read_plans"][handler]))

    def _column(self, column: str) -> str:
        """Return the stored text of a column, which may begin with the name of an expression."""
        if (name := _EXPRESSION_NAME.match(column)) is None:
            return column
        return step_text(step_of(self._data["expressions"][name[0]])) + column[name.end() :]

    def _columns(self, columns: Iterable[str]) -> Columns:
        return tuple(map(self.column, columns))

    def _index(self, record: Record) -> Index:
        return Index(**{field: self._columns(columns) for field, columns in record.items()})

    def _named_shape(self, name: str) -> Shape:
        return self._shape(self._data["shapes"][name])

    def _shape(self, record: Record) -> Shape:
        clauses = (tuple(map(self._criterion, clause)) for clause in record["clauses"])
        return Shape(tuple(map(self._step, record["steps"])), tuple(clauses))

    def _step(self, record: Record) -> Step:
        step = Step(**record)
        return step._replace(columns=self._columns(step.columns), packed=self.column(step.packed))

    def _criterion(self, record: Record) -> Criterion:
        return Criterion(self.column(record["column"]), record["op"])

    def _access_paths(
        self, plans: Iterable[Record], indexes: Sequence[Index]
    ) -> dict[Shape, Callable[[], AccessPaths]]:
        return {self._shape(plan): partial(self._paths, plan, indexes) for plan in plans}

    def _paths(self, plan: Record, indexes: Sequence[Index]) -> AccessPaths:
        def access(record: Record) -> Access:
            index = None if record["index"] is None else indexes[record["index"]]
            return Access(**record)._replace(index=index)

        def route(record: Record) -> Route:
            accesses, order = record["accesses"], record["order"]
            return Route(**record)._replace(
                accesses=accesses and tuple(map(access, accesses)),
                order=order and self._columns(order),
            )

        paths = frozen(plan)
        groups, starts, fold = map(paths.get, ("groups", "group_starts", "fold"))
        return AccessPaths(
            tuple(map(route, paths["routes"])),
            groups and access(groups),
            starts and access(starts),
            fold and Fold(access(fold["access"]), fold["tested"]),
        )

    def _term(self, record: Record) -> Term:
        op, detail = record["op"], frozen(record.get("detail"))
        if op == COMPARE:
            detail = self._criterion(detail)
        elif op == QUERY:
            steps = detail["steps"] and tuple(map(self._step, detail["steps"]))
            named = detail.get("alternatives", {})
            alternatives = Alternatives(**{kind: self._columns(named[kind]) for kind in named})
            detail = QueryRead(**detail)._replace(steps=steps, alternatives=alternatives)
        return Term(op, detail, tuple(record.get("inputs", ())))
