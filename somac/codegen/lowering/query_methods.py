"""Collects the methods that build the queries of a cell, each only once.

    let mine = notes.values             mine = await self.soma_query_page_notes(org).run_async()
        |> filter(n => n.org == org)

A method only builds its query, so a handler and its straight-line code can share it.
"""

from collections.abc import Hashable
from typing import NamedTuple

from somart.core.model.program_spec import QUERY_METHOD

from ...frontend import nodes as n
from ...frontend.source import Span
from ..naming.name_mangling import NameAllocator
from ..python.code_writer import CodeLine, Method

SNAPSHOT = "soma_rows"
"""The parameter through which straight-line code reads."""


class QueryMethod(NamedTuple):
    """A method, with the source for its docstring."""

    span: Span
    source: str
    method: Method


class QueryMethods:
    """The query methods of one cell."""

    def __init__(self) -> None:
        self.by_name: dict[str, QueryMethod] = {}
        self._namer = NameAllocator()
        self._by_code: dict[Hashable, str] = {}
        self._policies: dict[tuple[int, bool], str] = {}

    def add(self, query: QueryMethod) -> str:
        """Return the unique name of a method. A query that is lowered again keeps its method."""
        code = tuple((line.depth, line.text) for line in query.method.body)
        key = query.span.source.path, query.span.start, code
        if key not in self._by_code:
            name = self._by_code[key] = self._namer.fresh(QUERY_METHOD + query.method.name)
            self.by_name[name] = query._replace(method=query.method._replace(name=name))
        return self._by_code[key]

    def policies_of(self, slot: n.Slot, is_straight: bool) -> str | None:
        """Return the name of the method with a slot's policy filters, if they have been added."""
        return self._policies.get((id(slot), is_straight))

    def add_policies(self, slot: n.Slot, is_straight: bool, filters: QueryMethod) -> str:
        """Add the policy filters of a slot. Those of straight-line code must come second."""
        name = self.add(filters)
        if is_straight and (general := self._policies[id(slot), False]) != name:
            self._prefer_in_straight_line(general, name)
            name = general
        self._policies[id(slot), is_straight] = name
        return name

    def _prefer_in_straight_line(self, general: str, straight: str) -> None:
        """Let one method choose, so that the queries which call it need no second form."""
        span, source, method = self.by_name[general]
        body = [
            CodeLine(0, f"if ({SNAPSHOT} := std.current_snapshot()) is not None:", span),
            CodeLine(1, f"return self.{straight}({SNAPSHOT})", span),
            *method.body,
        ]
        self.by_name[general] = QueryMethod(span, source, method._replace(body=body))
