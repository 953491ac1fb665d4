"""The shape of a statement: nested loops whose output is one nested array of `bytea`."""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, count, pairwise
from typing import Any, NamedTuple

from psycopg.adapt import Transformer
from psycopg.postgres import types
from psycopg.pq import Format

from ....core.storage.indexes import Index
from ..layout.table import PostgresTable
from .given import Call

Subject = tuple[PostgresTable, Index | None]
"""An index, or the keys of a table."""

BYTEA, BYTEAS, BIGINT, INTS = "bytea", "bytea[]", "bigint", "int[]"
NOW = "$1"
"""The parameter with the time by which rows have expired."""
_COLUMN = re.compile(r"\bv\d+\b")
_load_array = Transformer().get_loader(types[BYTEA].array_oid, Format.BINARY).load


def unpacked(array: bytes | None) -> list[Any]:
    """Return the items of a result of `array_send`."""
    return _load_array(array) if array else []


class Output(NamedTuple):
    """Columns of `bytea`. `receive` gets the result to fill, and the values of each column."""

    columns: tuple[str, ...]
    receive: Callable[..., None]

    @property
    def array(self) -> str:
        return f"array[{', '.join(self.columns)}]"

    def within(self, column: str) -> Output:
        """Return the output of a column that has many of these rows as a two-dimensional array."""

        def receive(result: Any, arrays: Sequence[bytes | None]) -> None:
            for rows in filter(None, map(unpacked, arrays)):
                self.receive(result, *zip(*rows, strict=True))

        return Output((f"array_send({column})",), receive)

    def for_each(self, tables: str) -> Output:
        """Return one column with this output for each row of a `from` clause."""
        return self.within(f"array(select {self.array}\n{tables})")


class Parameters:
    """The types of a statement's parameters, and the functions that give their binary forms."""

    def __init__(self) -> None:
        self.types: list[str] = []
        self.encoders: list[Callable[[Call], bytes | None]] = []
        self.has_reach = False
        """Whether the length of a page depends on `Call.reach`."""
        self._names: dict[object, str] = {}
        self.number(NOW, lambda call: call.now)

    def add(self, meaning: object, encode: Callable[[Call], bytes | None], sql: str = BYTEA) -> str:
        """Return the placeholder of a parameter. Those with the same `meaning` are shared."""
        if meaning not in self._names:
            self.types.append(sql)
            self.encoders.append(encode)
            self._names[meaning] = f"${len(self.types)}"
        return self._names[meaning]

    def number(self, meaning: object, compute: Callable[[Call], int]) -> str:
        return self.add(meaning, lambda call: compute(call).to_bytes(8, signed=True), BIGINT)


class _Layer(NamedTuple):
    """The `joins` and then the `columns` that need only the layers before them."""

    joins: list[str]
    columns: list[str]


class Scope:
    """A loop over the items of an array or, without a `parent`, the whole statement.

    `item` and `number` are the columns with an item and its position. `loops` are the `ITEM` terms
    that it defines, and `values` has the terms evaluated in it.
    """

    def __init__(self, parent: Scope | None = None, array: str = "") -> None:
        self.parent = parent
        self.depth: int = parent.depth + 1 if parent else 0
        self._numbers: Iterator[int] = parent._numbers if parent else count()
        self.item, self.number = self._new_name(), self._new_name()
        alias = f"{self.item}_all({self.item}, {self.number})"
        self._sources = [f"unnest({array}) with ordinality {alias}"] if parent else []
        self._names: dict[str, Sequence[str]] = {}
        """The columns of each joined query and each bound expression."""
        self._layers: list[_Layer] = []
        self._ready: dict[str, int] = {}
        """For each column, the first layer whose columns can use it."""
        self._outputs: dict[tuple[str, ...], Output] = {}
        self.common: set[Subject] = parent.common if parent else set()
        """The indexes whose flags the statement needs, and the tables whose fences it needs."""
        self.loops: set[int] = set()
        self.values: dict[object, Any] = {}
        self.children: dict[int, Scope] = {}
        self.rows: list[tuple[PostgresTable, str, str]] = []
        """The names of the key and the row of each lookup."""

    def fetched(self, table: PostgresTable) -> Iterator[tuple[str, str]]:
        """Yield the key and the row of each lookup in a table, here or in an outer scope."""
        if self.parent is not None:
            yield from self.parent.fetched(table)
        yield from ((key, row) for other, key, row in self.rows if other is table)

    def defines(self, loops: frozenset[int]) -> bool:
        """Return whether some loops are all this one or around it."""
        outer = loops - self.loops
        return not outer or (self.parent is not None and self.parent.defines(outer))

    def home(self, loops: frozenset[int]) -> Scope:
        """Return the outermost scope in which a term with these loops can be evaluated."""
        return self.parent.home(loops) if self.parent and not loops & self.loops else self

    def _new_name(self) -> str:
        return f"v{next(self._numbers)}"

    def _layer_for(self, sql: str) -> int:
        """Return the first layer that has all columns in some SQL, and add it if it is new."""
        layer = max((self._ready.get(name, 0) for name in _COLUMN.findall(sql)), default=0)
        if layer == len(self._layers):
            self._layers.append(_Layer([], []))
        return layer

    def join(self, query: str, width: int) -> Sequence[str]:
        """Add a query that has exactly one row, and return the names of its columns."""
        if query not in self._names:
            names = self._names[query] = [self._new_name() for _ in range(width)]
            layer = self._layer_for(query)
            self._layers[layer].joins.append(
                f"lateral ({query}) {names[0]}_all({', '.join(names)})"
            )
            self._ready.update(dict.fromkeys(names, layer))
        return self._names[query]

    def bind(self, expression: str) -> str:
        """Return a name for an expression, which is then evaluated once for each item."""
        if " " not in expression:
            return expression
        if expression not in self._names:
            (name,) = self._names[expression] = [self._new_name()]
            layer = self._layer_for(expression)
            self._layers[layer].columns.append(f"{expression} as {name}")
            self._ready[name] = layer + 1
        return self._names[expression][0]

    def send(self, output: Output) -> None:
        self._outputs[output.columns] = output

    @property
    def tables(self) -> str:
        """The `from` clause. A subquery for each layer is cheaper than a join for each column."""
        sources = self._sources
        for joins, columns in self._layers:
            sources = sources + joins
            if columns:
                selected = ",\n".join(["*", *columns] if sources else columns)
                sources = [f"(select {selected}\n{_from(sources)} offset 0) {self.item}_all"]
        return _from(sources)

    def output(self) -> Output | None:
        """Return all that this scope and those within it send, as one column."""
        inner = filter(None, map(Scope.output, self.children.values()))
        outputs = [*self._outputs.values(), *inner]
        ends = pairwise(accumulate((len(part.columns) for part in outputs), initial=0))
        parts = [(part.receive, slice(*own)) for part, own in zip(outputs, ends, strict=True)]

        def receive(result: Any, *columns: Sequence[bytes | None]) -> None:
            for receive_part, own in parts:
                receive_part(result, *columns[own])

        row = Output(tuple(*part.columns for part in outputs), receive)
        return row.for_each(self.tables) if outputs else None


def _from(sources: list[str]) -> str:
    return "from " + "\ncross join ".join(sources) if sources else ""
