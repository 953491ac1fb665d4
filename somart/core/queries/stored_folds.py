"""Turns the totals that a store has folded into the result of a report (design/storage.md)."""

from collections.abc import Awaitable, Callable, Hashable
from operator import itemgetter
from typing import Any, NamedTuple

from ..base import limits
from ..storage.index_folds import Packing, Ranking, Total
from ..txn.prefetch.read_ahead import fetch_rows
from ..values.value_types import Value, Variant
from .aggregates import group_identity, mean

Fields = dict[str, Value]
KeysOf = Callable[[list[Fields]], Awaitable[list[Fields]]]


class StoredFold(NamedTuple):
    """How the totals of a `packed` column become the result of the builtin `name`.

    Each of the `keys` is a field with its enum, if any, and each of the `measures` a field with its
    function. If the order of groups matters, one more total is the key of their first row.

    If it `regroups`, the keys of the report look up other rows, and `keys` are their inputs. Those
    without a name are expressions over the `samples`, whose least values follow the measures.
    `lookups` has each field that is used as the key of a shared slot, with that slot.
    """

    name: str
    packed: str
    keys: tuple[tuple[str, str], ...]
    measures: tuple[tuple[str, str], ...]
    is_ordered: bool
    regroups: bool = False
    samples: tuple[str, ...] = ()
    lookups: tuple[tuple[str, Any], ...] = ()
    ranking: Ranking | None = None

    async def result(self, packing: Packing | None, totals: list[Total], keys_of: KeysOf) -> Value:
        """Return the report. `keys_of` evaluates the program's group keys for some rows."""
        if packing is None or not totals:
            return [] if self.name == "agg" else self._row({}, [0, 0], 0)[""]
        if self.is_ordered:
            ranked = zip(packing.measure(totals, -1), totals, strict=True)
            totals = [total for _, total in sorted(ranked, key=itemgetter(0))]
        if self.regroups:
            return await self._regrouped(packing, totals, keys_of)
        rows = [
            self._row(self._key(packing, total), packing.values(total), size)
            for total, size in totals
        ]
        return rows if self.name == "agg" else rows[0][""]

    async def _regrouped(self, packing: Packing, totals: list[Total], keys_of: KeysOf) -> Value:
        """Evaluate the report's keys once for each total, and add up those with the same result.

        The program's own lambdas do the lookups, so policies and own writes apply as for any row.
        """
        groups: dict[Hashable, tuple[Fields, list[Total]]] = {}
        for start in range(0, len(totals), limits.ROWS_PER_PAGE):
            page = totals[start : start + limits.ROWS_PER_PAGE]
            inputs = self._partial_rows(packing, page)
            await fetch_rows([(slot, row[name]) for name, slot in self.lookups for row in inputs])
            for key, total in zip(await keys_of(inputs), page, strict=True):
                groups.setdefault(group_identity(key), (key, []))[1].append(total)
        rows = []
        for key, members in groups.values():
            entry, size = packing.combined(members)
            rows.append(self._row(key, packing.values(entry), size))
        return rows

    def _partial_rows(self, packing: Packing, totals: list[Total]) -> list[Fields]:
        """Return for each total a row that the report's keys cannot tell from the group's own."""
        rows = [self._key(packing, total) for total, _ in totals]
        for position, name in enumerate(self.samples, -1 - len(self.samples)):
            for row, value in zip(rows, packing.measure(totals, position), strict=True):
                row[name] = value
        return rows

    def _key(self, packing: Packing, total: bytes) -> Fields:
        return {
            name: Variant(enum, key) if enum and key is not None else key
            for (name, enum), key in zip(self.keys, packing.keys(total), strict=True)
        }

    def _row(self, key: Fields, measured: list[Value], size: int) -> Fields:
        row = {**key, "count": size}
        values = iter(measured)
        for name, function in self.measures:
            value = size if function == "count" else next(values)
            row[name] = mean(self.name, value, next(values)) if function == "avg" else value
        return row
