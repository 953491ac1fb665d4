"""The facts that let a statement serve a search: its keys, and their order (design/storage.md).

`cached/key_sets.py` has the same reads as separate steps, for a known number of words.
"""

from typing import Any

from ....core.base import limits
from ..cached.key_sets import key_in_entry
from .facts import Facts, OrderedKeys, RangeFacts, Ranges
from .scopes import Output, unpacked


class SearchFacts(RangeFacts):
    """Fetches the keys of a search from the index of its words, or their entries in another."""

    def key_set(self, prefix: str, ends: str) -> tuple[str, str]:
        """Fetch the keys that have an entry in each of some ranges, or their number if it is large.

        `ends` is an array of their low and then their high ends, which all have the `prefix`.
        Return the array of the keys, and the column that names them in a result.
        """

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for name, count, listed in zip(*columns, strict=True):
                keys = frozenset(map(self._table.decode_key, unpacked(listed)))
                if name is not None:
                    size = int.from_bytes(count)
                    facts.key_sets[self._subject, _ends(name)] = keys if len(keys) == size else size

        (keys,) = self._scope.join(self._intersection(prefix, ends), 1)
        name, size = f"array_send({ends})", f"cardinality({keys})"
        listed = f"case when {size} <= {limits.SEARCH_RARE_ENTRIES} then array_send({keys}) end"
        self._scope.send(Output((name, f"int8send({size})", listed), receive))
        return keys, name

    def _intersection(self, prefix: str, ends: str) -> str:
        """Read all ranges, unless one is so short that its rows can be looked up in the others."""
        assert self._index is not None
        within, few = self._within(Ranges("low", "high")), limits.SEARCH_RARE_ENTRIES
        key = key_in_entry(f"9 + length({prefix})", self._index.columns[-1].room)
        size = f"select count(*) from (select {within} order by entry limit {few}) counted"
        # `substr` makes the server look among the row's entries, and not in the range.
        has_word = f"""select true from soma.entries where owner = {self._id} || key
            and substr(entry, 9) >= low and substr(entry, 9) < high limit 1"""
        count = f"(cardinality({ends}) / 2)"
        # Each range has a bit. With `array(…)`, the server would repeat the query for each use.
        return f"""with ranges(low, high, n) as materialized (
                select * from unnest({ends}[:{count}], {ends}[{count} + 1:]) with ordinality
            ), rare as materialized (
                select n from ranges where {count} > 1 and ({size}) < {few} limit 1
            ) select coalesce(array_agg(key), '{{}}') from (
                select key from ranges, lateral (select {key} {within} offset 0) listed(key)
                where n = coalesce((table rare), n) group by key
                having case when (table rare) is null
                    then bit_or(1::bigint << n::int) = (2::bigint << {count}) - 2
                    else not exists (select from ranges where ({has_word}) is null) end
            ) matches"""

    def ordered(
        self, words: SearchFacts, keys: tuple[str, str], ranges: Ranges, limit: str, backwards: bool
    ) -> str:
        """Fetch the first entries in a range that belong to a `key_set`. Return their keys."""

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for name, low, high, most, entries in zip(*columns, strict=True):
                if name is not None:
                    page = sorted(unpacked(entries), reverse=backwards)
                    found = OrderedKeys((words._subject, _ends(name)), int.from_bytes(most), page)
                    place = self._subject, low, high, backwards
                    facts.ordered.setdefault(place, []).append(found)

        (array, name), few = keys, limits.SEARCH_RARE_ENTRIES
        low, high = f"{self._id} || {ranges.low}", f"{self._id} || {ranges.high}"
        order = "entry desc" if backwards else "entry"
        first = f"entry >= {low} and entry < {high} order by {order} limit {limit}"
        # Without `is true`, `in` would become a join, which might not keep the range's order.
        query = f"""select array_agg(substr(entry, 9)), array_agg(substr(owner, 9)) from ((
                select entry, owner from unnest({array}) candidate, lateral (
                    select * from soma.entries where owner = {self._id} || candidate offset 0
                ) e where cardinality({array}) < {few} and {first}
            ) union all (
                select entry, owner from soma.entries where cardinality({array}) >= {few}
                and (substr(owner, 9) in (select unnest({array}))) is true and {first}
            )) page"""
        entries, first_keys = self._scope.join(query, 2)
        columns = name, ranges.low, ranges.high, f"int8send({limit})", f"array_send({entries})"
        self._scope.send(Output(columns, receive))
        return first_keys


def _ends(name: bytes) -> frozenset[tuple[bytes, bytes]]:
    ends = unpacked(name)
    half = len(ends) // 2
    return frozenset(zip(ends[:half], ends[half:], strict=True))
