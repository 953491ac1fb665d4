"""Guesses the one database that has all rows of a read plan. A wrong guess costs only time."""

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import NamedTuple

from ...core.model import read_plan as r
from ...core.model.query import EQUAL, is_shard_column
from ...core.node.database_url import FIRST
from ...core.txn.host import Host
from ...core.values import Value
from .layout import Placement


class _Key(NamedTuple):
    """The position of a given term that is a key of `table`, or a value of its `column`."""

    table: str
    position: int
    column: str = ""


class StatementRouting:
    """The terms of one read plan that may be shard keys."""

    def __init__(self, app: Host, terms: r.Terms) -> None:
        self._terms = terms
        self._tables: set[str] = set()
        self._keys: list[_Key] = []
        for op, detail, inputs in terms:
            if op not in r.READS:
                continue
            table = _table_of(app, op, detail[0], detail[1])
            self._tables.add(table)
            if op == r.QUERY:
                for condition in inputs[1:3]:
                    self._keys += self._equalities(table, condition)
            elif op != r.SIZE:
                key = terms[inputs[1]]
                first = key.inputs[0] if key.op == r.LIST and key.inputs else inputs[1]
                if first in terms.given:
                    self._keys.append(_Key(table, first))

    def _equalities(self, table: str, position: int) -> Iterator[_Key]:
        op, detail, inputs = self._terms[position]
        if op == r.COMPARE and detail.op == EQUAL and inputs[0] in self._terms.given:
            yield _Key(table, inputs[0], detail.column)
        elif op in (r.AND, r.OR, r.IF):
            for part in inputs:
                yield from self._equalities(table, part)

    def database(
        self,
        placement: Placement,
        values: Sequence[Value],
        shard_fields: Callable[[str], Collection[str]],
    ) -> str:
        """Return the database for a call with these given values, or "" if it needs several."""
        if len(placement.members) == 1 or not any(map(placement.is_sharded, self._tables)):
            return FIRST
        if placement.target is not None:
            return ""
        for table, position, column in self._keys:
            value = values[position]
            if type(value) is list and value:
                value = value[0]
            is_key = not column or is_shard_column(column, shard_fields(table))
            if is_key and type(value) in (int, str) and placement.is_sharded(table):
                return placement.current.owner(str(value))
        return ""


def _table_of(app: Host, op: str, path: str, name: str) -> str:
    cell = app.cells[path]
    if op != r.STATE:
        return str(cell.soma_slots[name].table)
    machines = (machine for machine in cell.soma_bound if name in ("", machine.decl.name))
    return str(next(machines).table.name)
