"""Finds the packed column over which the store can evaluate `agg`, `sum_by`, `avg_by` or `sum`."""

from collections.abc import Mapping
from itertools import chain
from typing import NamedTuple

from somart.core.model.index_spec import STATE
from somart.core.model.row_expression import GROUP_KEY, Tree, packed_column, path_tree

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..frontend.expansion.builtin_types import has_int_keys
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.name_resolution import FoundSlot
from ..typecheck import model as t
from ..typecheck.rules.orders import DIRECTIONS, key_count
from .code import Args
from .columns import ColumnFinder, Path, Term
from .expressions import value_path
from .key_fields import key_field
from .lookup_keys import Inputs, KeyInputs, is_group_key

EXACT_SUMS = ("Int", "Decimal")
"""The types whose sum does not depend on the order of the rows."""


class StoredFold(NamedTuple):
    """The arguments of `somart.core.queries.stored_folds.StoredFold`."""

    name: str
    packed: str
    keys: tuple[tuple[str, str], ...]
    measures: tuple[tuple[str, str], ...]
    is_ordered: bool
    regroups: bool = False
    samples: tuple[str, ...] = ()
    lookups: tuple[tuple[str, FoundSlot], ...] = ()

    @property
    def ignores_row_order(self) -> bool:
        """Whether it has one group, and no extreme, for which the first of equal numbers counts."""
        has_extreme = any(function in ("min", "max") for _, function in self.measures)
        return not (self.keys or self.is_ordered or has_extreme)


class _GroupKeys(NamedTuple):
    """What the store groups by, each with its name. See `StoredFold` for the other fields."""

    paths: list[tuple[str, Path]]
    regroups: bool = False
    samples: Mapping[str, list[Tree]] = frozendict()
    lookups: Mapping[str, FoundSlot] = frozendict()


class FoldReader:
    """Reads the call at `term`, whose items are `item` and have the typed `fields`."""

    def __init__(
        self, columns: ColumnFinder, item: Path | Term, term: Term, fields: Mapping[str, t.Type]
    ) -> None:
        self._columns, self._item, self._term, self._fields = columns, item, term, fields

    def read(self, name: str, args: Args, following: tuple[str, Args]) -> StoredFold | None:
        """Return the fold of a builtin, whose result goes to the builtin `following`."""
        if not self._is_report():
            return None
        if name == "agg":
            return self._grouping(args, following)
        path = value_path(self._columns, self._value(args[0]) if args else self._item)
        cells = self._cells(name[:3], path)
        if not (cells and path) or (name == "sum" and path.type.absence):
            return None
        return StoredFold(name, packed_column(cells), (), (("", name[:3]),), is_ordered=False)

    def _is_report(self) -> bool:
        """A sum that guards a write reads rows instead: those are cached, and conflict less."""
        code, body, slot = self._columns.code, self._term.body, self._columns.source.slot[1]
        if body.root.span.source in code.program.migration_files:  # its index would outlast it
            return False
        writes = (one.slot for one, _ in code.effects.reached(body, Effect.WRITE_SLOT))
        is_writer = any(written and written[1] is slot for written in writes)
        return body.is_entry and not is_writer

    def _value(self, key: n.Expr) -> Path | Term | None:
        if (name := literal_string(key)) is not None:
            return self._columns.member(self._item, name)
        return self._columns.applied(self._term.at(key), self._item)

    def _keys(self, args: Args) -> _GroupKeys | None:
        values: dict[str, Path | Term | None] = {}
        for arg in args:
            value = self._value(arg)
            if (name := literal_string(arg)) is not None:
                values[name] = value if name in self._fields else None
            elif isinstance(value, Term) and value.node == n.MapLit(()):
                continue  # all rows form one group
            elif isinstance(value, Term) and (members := self._columns.members(value)):
                values |= members
            else:
                values["key"] = value
        paths = []
        for name, value in values.items():
            path = value_path(self._columns, value)
            if path is None or not is_group_key(self._columns, path):
                return None
            paths.append((name, path))
        return _GroupKeys(paths)

    def _group_keys(self, keys: Args) -> _GroupKeys | None:
        code, item, row = self._columns.code, self._item, self._columns.row
        terms = [self._term.at(code.function(self._term.body, key) or key) for key in keys]
        if isinstance(item, Term):
            terms.append(item)
        if not any(Effect.READ_SLOT in code.effects_in(term.body, term.node) for term in terms):
            return self._keys(keys)
        if row is None or row.type.kind != "Record" or row.type.absence:
            return None
        inputs = KeyInputs(self._columns, row, self._term)
        if isinstance(item, Term):
            return self._lookup_keys(row, inputs.of_mapped(item, keys))
        return self._lookup_keys(row, inputs.of_rows(keys)) if item == row else None

    def _lookup_keys(self, row: Path, inputs: Inputs) -> _GroupKeys | None:
        """Return the inputs of keys that look up other rows, if many rows may share them."""
        columns = self._columns
        parts = list(inputs)
        if len({part.field for part in parts if part and part.is_key}) > 1:
            return None  # there may be a pair of keys for each row, and all totals are in memory
        own_key = key_field(columns.code, columns.source.slot)
        paths: dict[str, tuple[str, Path]] = {}
        samples: dict[str, list[Tree]] = {}
        lookups: dict[str, FoundSlot] = {}
        for part in parts:
            if part is None or (field := columns.field(row, part.field)) is None:
                return None
            if part.path and part.field == own_key:
                return None
            is_whole = part.path is not None and part.path.steps == field.steps
            if not is_whole and (least := self._cells("min", field)):
                samples[part.field] = least
                if part.path:
                    paths[columns.column(part.path)] = "", part.path
            elif is_group_key(columns, field) and field.type.format != "DateTime":
                paths[columns.column(field)] = part.field, field
                if part.slot and is_whole:
                    lookups[part.field] = part.slot
            else:
                return None
        return _GroupKeys(list(paths.values()), True, samples, lookups)

    def _grouping(self, args: Args, following: tuple[str, Args]) -> StoredFold | None:
        count = key_count(args, self._columns.code.types.of)
        grouped = self._group_keys(args[:count])
        if grouped is None:
            return None
        keys, measures, cells = [], [], []
        for name, path in grouped.paths:
            keys.append((name, path.type.name if path.type.kind == "Variant" else ""))
            cells.append(["cell", GROUP_KEY, "", path_tree(path.steps, path.type.kind)])
        for measure in (one for one in map(literal_string, args[count:]) if one != "count"):
            field, _, function = (measure or "").rpartition(":")
            value = value_path(self._columns, self._columns.member(self._item, field))
            if field not in self._fields or (own := self._cells(function, value)) is None:
                return None
            measures.append((f"{field}_{function}", function))
            cells += own
        cells += chain.from_iterable(grouped.samples.values())
        sorted_by = (
            set(map(literal_string, following[1][1:])) if following[0] == "sort_by" else set()
        )
        outputs = {"count", *dict(measures)}
        is_sorted = dict(keys).keys() <= sorted_by - DIRECTIONS.keys() - outputs
        is_ordered = grouped.regroups or not is_sorted  # the first row to fail decides the error
        if is_ordered:
            cells.append(["cell", "min", self._row_key()[1], self._row_key()])
        return StoredFold(
            "agg",
            packed_column(cells),
            tuple(keys),
            tuple(measures),
            is_ordered,
            grouped.regroups,
            tuple(grouped.samples),
            tuple(grouped.lookups.items()),
        )

    def _cells(self, function: str, path: Path | None) -> list[Tree] | None:
        if path is None or (STATE,) in path.steps:
            return None
        kind, value = path.type.kind, path_tree(path.steps, path.type.kind)
        if function in ("sum", "avg") and kind in EXACT_SUMS:
            count = [["cell", "count", "Int", value]] if function == "avg" else []
            return [["cell", "sum", kind, value], *count]
        if function in ("min", "max") and kind in ("String", *t.NUMBERS):
            has_ties = kind in ("Decimal", "Float")
            return [
                ["cell", function, kind, ["list", value, self._row_key()] if has_ties else value]
            ]
        return [] if function == "count" and not path.type.absence else None

    def _row_key(self) -> Tree:
        if has_int_keys(self._columns.code.program, self._columns.source.slot[1].type):
            return path_tree((("key",), ("int",)), "Int")
        return path_tree((("key",),), "String")
