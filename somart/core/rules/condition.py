"""Evaluates one part of a rule or an invariant for an id."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from inspect import isawaitable
from typing import Any

from .. import ops
from ..errors import FAILURES, REQUIRE_FAILED, TYPE, as_soma_error
from ..model.rule_spec import (
    ANYWHERE,
    BY_KEY,
    CHANGES,
    FIXED_TENANT,
    FOREIGN_KEY,
    INVARIANT,
    TENANT_REFERENCE,
    RulePart,
    RuleRead,
    RuleSpec,
)
from ..storage.index_ranges import IndexUnusable
from ..storage.interface import KeyRange
from ..storage.rows import Key, TableEntry
from ..txn.cell import Cell
from ..txn.transaction import CURRENT, fetched
from ..values import Value, equal, text
from ..values.slot_keys import escaped, unescaped
from .constraint import Check, Source
from .probe import Probe, WrittenRows
lazy from .periods import Periods

UNUSED_ID = "\0"
"""Stands for all ids that occur nowhere in the data, for which a rule has the same value."""

Id = str | tuple[Key]
"""A value of `_id`, the key of a row, or in a tuple that of an appended record."""
Sources = Mapping[str, Sequence[Source]]
"""The tables of each slot and state machine by its stored name. A slot's log is the second."""


class Condition(Check):
    """A part of a rule. `tables` has the sources of each read, and `roots` those that give ids."""

    def __init__(self, cell: Cell, rule: RuleSpec, part: RulePart, sources: Sources) -> None:
        self.rule, self.part, self._cell = rule, part, cell
        self._subject = sources[part.slot][0] if part.slot else None
        self.tables = [
            sources[read.table][
                : 2 if read.rows == ANYWHERE or (part.over, at) == ("list", 0) else 1
            ]
            for at, read in enumerate(part.reads)
        ]
        self.roots = [
            (read, source)
            for read, own in zip(part.reads, self.tables, strict=True)
            for source in own
            if read.rows != ANYWHERE and read.parent is None
        ]
        self.is_per_row = bool(part.over or (part.slot and self.roots))
        """Whether it speaks only of the rows of its first read, and not of every id."""
        listed = self.tables[0] if self.is_per_row else (source for _, source in self.roots)
        self.sources = [] if part.over == CHANGES else list(dict.fromkeys(listed))
        self.is_about_stored_rows = part.over not in ("", CHANGES)
        # A deleted row has neither a reference nor a tenant.
        is_link = rule.kind in (FOREIGN_KEY, TENANT_REFERENCE, FIXED_TENANT)
        self.ignores_deletions = [
            is_link or self.is_about_stored_rows,
            *(bool(read.pair_method) for read in part.reads[1:]),
        ]
        """For each read, whether the condition cannot become false because that loses a row."""
        self.periods = part.periods and Periods(self.tables[0][0], part.periods, self._applies)

    def id_of(self, read: RuleRead, source: Source, key: Key, entry: TableEntry | None) -> Id:
        """Return the id that a row belongs to. One without the field makes all ids fail."""
        if read.rows == BY_KEY:
            return (key,) if source.table.log else unescaped(key)
        try:
            return UNUSED_ID if entry is None else text(field_of(read, source, key, entry))
        except FAILURES:
            return UNUSED_ID

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        if self.periods is not None:
            with suppress(IndexUnusable):
                return "is false" if await self.periods.has_overlap(key, entry) else ""
        if self.part.over:
            return await self._outcome([self._item(source, key, entry)])
        reads = (
            [self.part.reads[0]] if self.is_per_row else [r for r, s in self.roots if s == source]
        )
        for one in dict.fromkeys(self.id_of(read, source, key, entry) for read in reads):
            if found := await self.evaluate(one):
                return found
        return ""

    async def overall_problem(self) -> str:
        is_constant = self.roots and all(read.rows != ANYWHERE for read in self.part.reads)
        if self.is_per_row or is_constant:
            return ""
        if self.rule.checked and not await fetched(self.has_stored_rows):
            return ""  # the first write has to satisfy it
        return await self.evaluate(UNUSED_ID)

    def has_stored_rows(self) -> bool:
        """Return whether any table that it reads has a committed row."""
        base, first = CURRENT.get().base, KeyRange(limit=1)
        return any(base.keys(source.table, first) for own in self.tables for source in own)

    async def evaluate(self, one: Id) -> str:
        """Return the problem of an id, or "" if the condition holds for it."""
        return await self._outcome(*await fetched(self._arguments, one))

    async def pair_problem(self, read: RuleRead, partners: list[Value], one: Id) -> str:
        """Return the problem that an id would have if a second range had only these items."""
        arguments = await fetched(self._arguments, one)
        return await self._outcome(*arguments, partners, method=read.pair_method)

    async def change_problem(self, key: Key, since: Mapping[Key, Any] | None = None) -> str:
        """Return the problem of a row's change from its committed entry, or that in `since`."""
        source, transaction = self.tables[0][0], CURRENT.get()
        before = await fetched(transaction.base.get, source.table, key)
        before = since.get(key, before) if since else before
        after = await fetched(transaction.get, source.table, key)
        old, new = (None if one is None else source.value(one) for one in (before, after))
        return "" if equal(old, new) else await self._outcome([source.key(key)], old)

    async def probe(
        self,
        method: str,
        sums: Mapping[int, WrittenRows],
        one: Id,
        partners: list[Value] | None = None,
    ) -> Probe:
        """Evaluate the part's `measure` or `change` for an id, or a read's `pair_measure`."""
        arguments, probe = await fetched(self._arguments, one), Probe(sums)
        if partners is not None:
            arguments += (partners,)
        try:
            probe.finish(not await self._outcome(*arguments, probe, method=method))
        except TypeError, AttributeError, KeyError:
            if not probe.failures:  # otherwise the code has relied on a test that was let pass
                raise
            probe.finish(False)
        return probe

    async def _applies(self, key: Key, entry: TableEntry) -> bool:
        """Return whether the rule about periods applies to a row. Raises IndexUnusable."""
        assert self.part.periods is not None
        if not (method := self.part.periods.exempts):
            return True
        source = self.tables[0][0]
        own = self._item(source, key, entry)
        read = next(read for read in self.part.reads if read.pair_method)
        try:
            return (
                await self._call(method, ([own], [partner_of(read, source, key, entry)]))
                is not True
            )
        except FAILURES as error:
            _message_of(error)
            raise IndexUnusable from None  # the rule itself reports the error, if it meets it

    def _arguments(self, one: Id) -> tuple[Value, ...]:
        if self.part.over:
            source = self.sources[isinstance(one, tuple)]
            key = one[0] if isinstance(one, tuple) else escaped(one)
            entry = CURRENT.get().get(source.table, key)
            return ([] if entry is None else [self._item(source, key, entry)],)
        if self.rule.kind != INVARIANT:
            return (one,)
        if self._subject is None or self._subject.slot is None:
            return 0, "", ""
        key = self._subject.key(escaped(str(one))) if self.is_per_row else ""
        return self._subject.slot.total() if self.part.sized else 0, self._subject.name, key

    def _item(self, source: Source, key: Key, entry: TableEntry) -> Value:
        return source.key(key) if self.part.over == "keys" else source.value(entry)

    async def _call(self, method: str, args: Sequence[Value]) -> Any:
        result = await fetched(getattr(self._cell, method), *args)
        return await result if isawaitable(result) else result

    async def _outcome(self, *args: Value, method: str = "") -> str:
        try:
            result = await self._call(method or self.part.method, args)
        except FAILURES as error:
            message = _message_of(error)
            return f"fails ({message})"
        holds = result is not False if self.rule.kind == INVARIANT else result is True
        return "" if holds else f"is {text(result)}"


def field_of(read: RuleRead, source: Source, key: Key, entry: TableEntry) -> Value:
    """Return the value by which a read selects a row. Raises one of `FAILURES`."""
    if read.key_part is not None:
        return ops.index(source.key(key), read.key_part)
    row = source.value(entry)
    return ops.field(row, read.field) if read.field else row


def partner_of(read: RuleRead, source: Source, key: Key, entry: TableEntry) -> Value:
    """Return a row as an item of a second range."""
    return source.key(key) if read.items == "keys" else source.value(entry)


def _message_of(error: Exception) -> str:
    """Return the message of an error of the program. One of the store decides nothing."""
    found = as_soma_error(error)
    if found.kind not in (TYPE, REQUIRE_FAILED):
        raise error
    return found.message
