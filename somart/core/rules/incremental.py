"""Checks a condition for the ids that a transaction's writes can affect.

It reads through the transaction, so its reads are validated at commit like the handler's own.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import chain, compress
from typing import Any

from .. import ops
from ..base import limits
from ..base.pacing import walked
from ..errors import (
    FAILURES,
    REQUIRE_FAILED,
    Blame,
    BrokenRule,
    SomaError,
    invalid_value,
    require_failed,
)
from ..model.rule_spec import (
    ANYWHERE,
    BY_FIELD,
    BY_KEY,
    CHANGES,
    FIXED_TENANT,
    FOREIGN_KEY,
    RULE,
    TENANT_REFERENCE,
    RuleRead,
    RuleSpec,
)
from ..storage.fetching import gather
from ..storage.index_ranges import IndexUnusable
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry, is_reserved_key
from ..storage.value_codec import encode
from ..txn.transaction import CURRENT, drive, fetched
from ..values import Value, text
from ..values.slot_keys import escaped
from .condition import UNUSED_ID, Condition, Id, field_of, partner_of
from .constraint import Source, for_all, sharing_aggregates
from .probe import Probe, WrittenRows
from .references import Referrers, link_of
lazy from .periods import Periods

Changes = Mapping[TableHandle, Collection[Key]]
Row = tuple[Key, TableEntry | None]
Test = Callable[[Iterable[Id]], Awaitable[None]]
Sums = dict[int, WrittenRows]

_UNWRITTEN: Any = sentinel("_UNWRITTEN")
_MISSING = "This does not exist."
_STILL_USED = "This cannot be deleted, because it is still in use."
_STILL_REFERRED = "This cannot be changed, because it is still in use."


class Violation(SomaError):
    """The rejection of a transaction by a rule."""

    is_violation = True
    failed_check = "requirement"

    def __init__(self, rule_kind: str, title: str, advice: str = "") -> None:
        rejection = require_failed(f"{title} violated{advice}")
        super().__init__(rejection.message, REQUIRE_FAILED)
        self.requirement = rejection.requirement
        self.title = title
        self.status = 409
        self.broken_rule = BrokenRule(title)
        if rule_kind == RULE:  # the other titles name slots
            self.client_message = f"the request violates the {title}"
        elif rule_kind == FIXED_TENANT:
            self.client_message = "the request moves an item to another tenant"
        elif rule_kind in (FOREIGN_KEY, TENANT_REFERENCE):  # another tenant's row seems missing
            self.client_message = "the request refers to a missing item, or removes one in use"


def _violation(rule: RuleSpec, in_use: str = "") -> Violation:
    """Return the rejection by a rule. `in_use` is the sentence if a referenced row has changed."""
    violation = Violation(rule.kind, rule.title)
    if rule.kind == RULE:
        violation.sentence = rule.name
    elif rule.kind in (FOREIGN_KEY, TENANT_REFERENCE):
        violation.sentence = in_use or _MISSING
        if not in_use:
            path = tuple(name for name in rule.referring_path if not name.startswith("_"))
            blame = Blame(path, "reference", _MISSING, "an existing item")
            violation.blamed = (blame,) if path else ()
    return violation


class IncrementalCheck:
    """One check of the `changes` of the current transaction. Its methods raise `Violation`.

    An id for which the condition was false before is excused, unless the changes add to that.
    Where no row is to blame, that takes a constraint that `is_suspect`. If it `is_validated`,
    the written rows alone can show that a sum no longer matches.
    """

    def __init__(
        self, condition: Condition, changes: Changes, is_suspect: bool, is_validated: bool = False
    ) -> None:
        self._condition, self._changes = condition, changes
        self._is_suspect, self._is_validated = is_suspect, is_validated
        self._reads = condition.part.reads
        self._transaction = CURRENT.get()
        self._tested: set[Id] = set()
        self._old_aggregates: dict[object, list[Value]] = {}
        self._sums: tuple[Sums, Sums] | None = None
        self._growing: set[Id] | None = None
        self._in_use = ""

    async def run(self) -> None:
        """Test the ids of the changed rows, and those of the rows that refer to them."""
        if self._condition.part.over == CHANGES:
            written = self._relevant_keys(0, self._condition.tables[0][0])
            if any(await for_all(self._condition.change_problem, list(written))):
                raise _violation(self._condition.rule)
            return
        if self._condition.periods is not None and not self._is_suspect:
            with suppress(IndexUnusable):
                await self._test_neighbours(self._condition.periods)
                return
        rule = self._condition.rule
        slot = self._condition.tables[0][0].slot if rule.kind == FOREIGN_KEY else None
        guard = slot.references.get(rule.name) if slot else None
        keys = self._changes.get(self._condition.tables[0][0].table, ()) if guard else ()
        if guard is not None and await fetched(guard.is_violated, keys):
            # It is raised here, so that it cannot be told from a missing row.
            raise _violation(rule)
        if not self._condition.part.shares_aggregates:
            await self._follow_changes()
            return
        with sharing_aggregates():
            await self._follow_changes()

    async def _test_neighbours(self, periods: Periods) -> None:
        """Test a rule against overlaps that the stored rows satisfy. Raises IndexUnusable."""
        source = self._condition.tables[0][0]

        async def test(key: Key) -> None:
            entry = self._transaction.writes[source.table].data[key]
            if entry is not None and await periods.has_overlap(key, entry):
                raise _violation(self._condition.rule)

        await for_all(test, list(self._relevant_keys(0, source)))

    async def _follow_changes(self) -> None:
        for at, sources in enumerate(self._condition.tables):
            for source in sources:
                keys = self._relevant_keys(at, source)
                if keys and self._transaction.cascaded and not self._reads[at].needs_row:
                    keys, targets = self._without_cascaded(at, source, keys)
                    await self._follow_cascaded(at, targets)
                if keys:
                    rows = await fetched(self._changed_rows, self._reads[at], source, keys)
                    if at and self._condition.rule.kind == FOREIGN_KEY:
                        written = self._transaction.writes[source.table].data
                        has_deleted = any(written[key] is None for key in keys)
                        self._in_use = _STILL_USED if has_deleted else _STILL_REFERRED
                    if self._reads[at].pair_method and not source.table.log:
                        await self._follow_pairs(at, source, rows)
                    else:
                        await self._follow(at, source, rows, self.test)

    def _relevant_keys(self, at: int, source: Source) -> Collection[Key]:
        """Return the written keys of a read's table, without those that cannot break the rule."""
        keys = self._changes.get(source.table, ())
        if not keys:
            return keys
        written = self._transaction.writes[source.table].data
        if self._condition.ignores_deletions[at]:
            return [key for key in keys if written[key] is not None]
        read, notes = self._reads[at], self._transaction.cascaded
        if notes is None or read.parent is None or read.rows != BY_KEY or read.defaults:
            return keys
        # A row that refers to a key after its cascade is a written one, which is tested anyway.
        link = link_of(self._condition.tables[read.parent][0], read, source)
        settled = notes.settled.get(link, ())
        return [
            key
            for key in walked(keys)
            # A missing field reads the key "null", and is in no range of a cascade.
            if written[key] is not None or key not in settled or key == "null"
        ]

    def _is_deleted(self, one: Id) -> bool:
        """Return whether an id is that of a deleted row, about which the condition says nothing."""
        if not (self._condition.is_about_stored_rows and isinstance(one, str)):
            return False
        pending = self._transaction.writes.get(self._condition.sources[0].table)
        return pending is not None and pending.data.get(escaped(one), _UNWRITTEN) is None

    # --- cascades ---------------------------------------------------------------------------------

    def _without_cascaded(
        self, at: int, source: Source, keys: Collection[Key]
    ) -> tuple[Collection[Key], list[Value]]:
        """Take out the deleted rows of which a cascade knows the value by which a read selects.

        Return the other keys, and those values.
        """
        read, notes = self._reads[at], self._transaction.cascaded
        if notes is None or read.rows != BY_FIELD or (read.parent is not None and not read.via):
            return keys, []
        path = (read.field or "_value") if read.key_part is None else f"_key[{read.key_part}]"
        known: set[Key] = set()
        targets: list[Value] = []
        for children in notes.children.get((source.table, path), ()):
            known.update(walked(children.keys))
            targets += children.targets
        if not known or not {"null", *read.defaults}.isdisjoint(map(text, walked(targets))):
            return keys, []
        written = self._transaction.writes[source.table].data
        others = [key for key in walked(keys) if key not in known or written[key] is not None]
        return others, (targets if len(others) < len(keys) else [])

    async def _follow_cascaded(self, at: int, targets: list[Value]) -> None:
        """Test the remaining ids for which a read selects rows by one of these values."""
        read = self._reads[at]
        if (parent := read.parent) is None:
            await self.test(map(text, walked(targets)))
            return
        if read.further_fields:  # their values are unknown, so they match any parent
            read, targets = read._replace(components=(0,)), [[target] for target in targets]
        await self._follow_references(read, parent, targets, self.test)

    # --- tests ------------------------------------------------------------------------------------

    async def test(self, ids: Iterable[Id]) -> None:
        """Test some ids."""
        new = [one for one in dict.fromkeys(ids) if one not in self._tested]
        self._tested.update(new)
        if self._transaction.cascaded:
            new = [item for item in walked(new) if not self._is_deleted(item)]
        condition = self._condition
        if new and condition.part.change:
            self._sums = self._sums or await fetched(self._written_rows)
            new = list(compress(new, await for_all(self._needs_full_sums, new)))
        # In a batch, all ids would begin to compute an aggregate before the first has it.
        batches = [[one] for one in new] if condition.part.shares_aggregates else [new]
        for batch in batches:
            for one in compress(batch, await for_all(condition.evaluate, batch)):
                if not await self._is_excused(one):
                    raise _violation(condition.rule, self._in_use)

    # --- sums and counts --------------------------------------------------------------------------

    def _written_rows(self) -> tuple[Sums, Sums] | None:
        """Return the old and the new written rows of each sum, or None if a log has changed."""
        transaction, old_sums, new_sums = self._transaction, {}, {}
        for at, read in enumerate(self._reads):
            if not read.summed:
                continue
            source, *logs = self._condition.tables[at]
            if any(log.table in transaction.writes for log in logs):
                return None
            pending = transaction.writes.get(source.table)
            written = pending.data if pending else {}
            keys, unread = self._without_cascaded(at, source, written) if written else ((), [])
            stored = self._stored_rows(source, keys)
            old_sums[at] = _grouped(read, source, zip(walked(keys), stored, strict=True))
            new_sums[at] = _grouped(read, source, walked(written.items()))
            new_sums[at].omit(unread)
        return old_sums, new_sums

    async def _needs_full_sums(self, one: Id) -> bool:
        """Return False if the written rows show that an id holds, or is off by as much as before.

        The other rows add the same to a sum before and after, as long as its inputs are the same.
        """
        if self._sums is None:
            return True
        condition, (old_sums, new_sums) = self._condition, self._sums
        after = await condition.probe(condition.part.change, new_sums, one)
        if after.lacks_rows:
            return True
        if not (after.holds and after.differences):
            return not after.holds
        before = await self._before(partial(condition.probe, condition.part.change, old_sums), one)
        if before.inputs != after.inputs or before.differences.keys() != after.differences.keys():
            return True
        if float in map(type, (*before.differences.values(), *after.differences.values())):
            return True  # their sum depends on the order
        is_total = one == UNUSED_ID
        if is_total and any(before.differences.values()) and not await fetched(self._had_rows):
            return True  # the first write has to satisfy it
        if before.differences == after.differences:
            return False
        # Validation does not cover the ids of a rule on `_id` that occur nowhere yet.
        if self._is_validated and (condition.part.over or not condition.roots):
            raise _violation(condition.rule)
        return True

    def _had_rows(self) -> bool:
        """Return whether the condition had any data. If possible, this reads no further row."""
        old_sums = self._sums[0].values() if self._sums else ()
        return any(rows.matching(None) for rows in old_sums) or self._condition.has_stored_rows()

    # --- affected ids -----------------------------------------------------------------------------

    def _changed_rows(self, read: RuleRead, source: Source, keys: Collection[Key]) -> list[Row]:
        """Return the written rows that matter to a read. One by field needs both their versions."""
        written = self._transaction.writes[source.table].data
        if source.slot is None:
            self._reject_hidden_entities(read, source, keys)
        if read.needs_row:
            return [(key, None) for key in keys if written[key] is None]
        is_cheap = read.rows == BY_KEY and read.parent is None
        if is_cheap or source.table.log or (read.rows == ANYWHERE and read.uses is None):
            return [(key, None) for key in keys]
        old = self._stored_rows(source, keys)
        return [
            (key, entry)
            for key, before in zip(walked(keys), old, strict=True)
            if _used(read, source, before) != _used(read, source, written[key])
            for entry in filter(None, (before, written[key]))
        ]

    def _stored_rows(self, source: Source, keys: Collection[Key]) -> list[TableEntry | None]:
        get = self._transaction.base.get
        return gather(partial(get, source.table, key) for key in walked(keys))

    def _reject_hidden_entities(self, read: RuleRead, source: Source, keys: Iterable[Key]) -> None:
        lists_ids = any(one.rows == ANYWHERE or one.via for one in self._reads)
        if lists_ids and (read, source) in self._condition.roots:
            for key in filter(is_reserved_key, keys):
                if self._transaction.base.get(source.table, key) is None:
                    title = self._condition.rule.title
                    raise invalid_value(f"{title} allows no id that begins with __")

    async def _follow_pairs(self, at: int, source: Source, rows: list[Row]) -> None:
        """Test the ids that conflict with the new version of a changed row of a second range.

        The other pairs are unchanged or gone, and testing them would take quadratic time.
        """
        read, written = self._reads[at], self._transaction.writes[source.table].data
        new = {key: entry for key, _ in rows if (entry := written[key]) is not None}
        partners = [partner_of(read, source, key, entry) for key, entry in new.items()]

        async def test_conflicting(ids: Iterable[Id]) -> None:
            untested = [one for one in ids if one not in self._tested]
            problem = partial(self._condition.pair_problem, read, partners)
            await self.test(compress(untested, await for_all(problem, untested)))

        prefers_index = read.rows == BY_FIELD and len(new) > limits.RULE_PAIRED_ROWS
        await self._follow(
            at, source, [*new.items()], self.test if prefers_index else test_conflicting
        )

    async def _follow(self, at: int, source: Source, rows: list[Row], test: Test) -> None:
        """Test the ids for which the read at a position may get one of these rows."""
        read = self._reads[at]
        if read.rows == BY_FIELD and (read.skips_null or self._condition.rule.target_field):
            rows = [(key, row) for key, row in rows if row and not _is_null(read, source, key, row)]
        if not rows:
            return
        if read.rows != ANYWHERE and read.parent is None:
            await test(self._condition.id_of(read, source, *row) for row in rows)
        elif read.parent is None or (targets := _targets(read, source, rows)) is None:
            await test(await fetched(lambda: list(self._all_ids())))
        else:
            await self._follow_references(read, read.parent, targets, test)

    async def _follow_references(
        self, read: RuleRead, parent: int, targets: list[Value], test: Test
    ) -> None:
        source = self._condition.tables[parent][0]
        referrers, size = Referrers(source, read), limits.RULE_FIRST_ROWS
        todo: list[tuple[Value, Any]] = [(target, None) for target in targets]
        while todo:  # in growing pages, as the first row usually decides
            reads = [partial(referrers.page, *start, size) for start in todo]
            pages = await fetched(lambda reads: gather(walked(reads)), reads)
            await self._follow(parent, source, [*rows for rows, _ in pages], test)
            todo = [(one[0], rest) for one, (_, rest) in zip(todo, pages, strict=True) if rest]
            size = min(8 * size, limits.ROWS_PER_PAGE)

    def _all_ids(self) -> Iterator[Id]:
        condition, transaction = self._condition, self._transaction
        yield UNUSED_ID
        for read, source in condition.roots:
            if source in condition.sources:
                yield from (
                    condition.id_of(read, source, *x) for x in transaction.scan(source.table)
                )

    # --- violations in stored data ----------------------------------------------------------------

    async def _is_excused(self, one: Id) -> bool:
        condition = self._condition
        is_suspect = self._is_suspect and await fetched(condition.has_stored_rows)
        if one == UNUSED_ID and not is_suspect:
            return False
        if not await self._before(condition.evaluate, one):
            return False
        if await self._has_new_conflict(one):
            return False
        if condition.part.measure and (is_suspect or condition.rule.kind == RULE):
            measure = partial(condition.probe, condition.part.measure, {})
            before, after = await self._before(measure, one), await measure(one)
            if after.is_worse_than(before):
                return False
            if after.failures and after.fails_only_as(before):
                return True
        return not (await fetched(self._writes_row_of, one) or one in await self._growing_ids())

    async def _has_new_conflict(self, one: Id) -> bool:
        """Return whether an id conflicts with a written row, and did not before, or less so."""
        for read, (source, *_) in zip(self._reads, self._condition.tables, strict=True):
            if not read.pair_method:
                continue
            for key, old, new in await fetched(self._versions, source):
                conflict = partial(self._conflict, read, source, key)
                if not await conflict(new, one):
                    continue
                if old is None:
                    return True
                earlier = await self._before(partial(conflict, old), one)
                if not earlier:
                    return True
                if read.pair_measure:
                    measure = partial(self._pair_probe, read, source, key)
                    before = await self._before(partial(measure, old), one)
                    if (await measure(new, one)).is_worse_than(before):
                        return True
        return False

    async def _conflict(
        self, read: RuleRead, source: Source, key: Key, entry: TableEntry, one: Id
    ) -> str:
        return await self._condition.pair_problem(read, [partner_of(read, source, key, entry)], one)

    async def _pair_probe(
        self, read: RuleRead, source: Source, key: Key, entry: TableEntry, one: Id
    ) -> Probe:
        partners = [partner_of(read, source, key, entry)]
        return await self._condition.probe(read.pair_measure, {}, one, partners)

    async def _growing_ids(self) -> set[Id]:
        """Return the ids that get a further child to count, which may exceed a limit still more."""
        if self._growing is None:
            growing = self._growing = set()

            async def note(ids: Iterable[Id]) -> None:
                growing.update(ids)

            for at, read in enumerate(self._reads):
                # A test whether any child exists `uses` only some fields.
                if read.rows == BY_FIELD and read.uses is None and not read.pair_method:
                    source = self._condition.tables[at][0]
                    added: list[Row] = [
                        (key, new)
                        for key, old, new in await fetched(self._versions, source)
                        if not old or _changes_parent(read, source, key, old, new)
                    ]
                    await self._follow(at, source, added, note)
        return self._growing

    def _versions(self, source: Source) -> list[tuple[Key, TableEntry | None, TableEntry]]:
        """Return the key, the stored version and the new one of each row that has been set."""
        transaction, table = self._transaction, source.table
        new = {key: transaction.writes[table].data[key] for key in self._changes.get(table, ())}
        old = gather(partial(transaction.base.get, table, key) for key in new)
        return [
            (key, before, now) for (key, now), before in zip(new.items(), old, strict=True) if now
        ]

    async def _before[T](self, evaluate: Callable[[Id], Awaitable[T]], one: Id) -> T:
        """Evaluate without the transaction's writes."""
        transaction = self._transaction

        def attempt() -> T:  # nothing may wait while the writes are hidden
            saved = transaction.writes, transaction.no_wait, transaction.aggregates
            transaction.writes, transaction.no_wait = {}, True
            transaction.aggregates = self._old_aggregates
            try:
                result: T = drive(evaluate(one), "a rule")
                return result
            finally:
                transaction.writes, transaction.no_wait, transaction.aggregates = saved

        return await fetched(attempt)

    def _writes_row_of(self, one: Id) -> bool:
        """Return whether a change adds a row to an id, or changes what is read of its own row."""
        id_of = self._condition.id_of
        for read, source in self._condition.roots:
            for key in self._changes.get(source.table, ()):
                new = self._transaction.writes[source.table].data[key]
                if new is None or read.needs_row or id_of(read, source, key, new) != one:
                    continue
                old = self._transaction.base.get(source.table, key)
                if old is None or id_of(read, source, key, old) != one:
                    return True
                own = _without_guards(read)
                if read.rows == BY_KEY and _used(own, source, old) != _used(own, source, new):
                    return True
        return False


def _used(read: RuleRead, source: Source, entry: TableEntry | None) -> object:
    """Return what a read uses of a row, encoded because `==` confuses 1, 1.0 and true."""
    if entry is None or read.uses == ():
        return entry is None
    row = source.value(entry)
    if read.uses is None or type(row) is not dict:
        return encode(row)
    return [encode(row.get(name)) for name in read.uses]


def _without_guards(read: RuleRead) -> RuleRead:
    """Return a read that does not use the fields that only decide whether its rule applies."""
    return read._replace(uses=read.uses and tuple(x for x in read.uses if x not in read.guards))


def _changes_parent(
    read: RuleRead, source: Source, key: Key, old: TableEntry, new: TableEntry
) -> bool:
    return _targets(read, source, [(key, old)]) != _targets(read, source, [(key, new)])


def _grouped(read: RuleRead, source: Source, rows: Iterable[Row]) -> WrittenRows:
    grouped = WrittenRows()
    for key, entry in rows:
        if entry is not None:
            selector = None
            with suppress(*FAILURES):  # the rule itself will fail for this row
                selector = field_of(read, source, key, entry) if read.rows == BY_FIELD else None
            item = source.value(entry) if read.summed == "values" else source.key(key)
            grouped.add(selector, item)
    return grouped


def _is_null(read: RuleRead, source: Source, key: Key, entry: TableEntry) -> bool:
    try:
        return field_of(read, source, key, entry) is None
    except FAILURES:
        return False


def _target(read: RuleRead, source: Source, key: Key, entry: TableEntry | None) -> Value:
    if read.rows == BY_KEY or entry is None:
        return source.key(key)
    if read.further_fields:
        row = source.value(entry)
        return [ops.field(row, name) for name in (read.field, *read.further_fields)]
    return field_of(read, source, key, entry)


def _targets(read: RuleRead, source: Source, rows: list[Row]) -> list[Value] | None:
    """Return the values by which other rows refer to these, or None if any id may read them."""
    try:
        values = [_target(read, source, key, entry) for key, entry in walked(rows)]
    except FAILURES:
        return None
    distinct = {encode(value): value for value in walked(values)}.values()
    parts = chain.from_iterable(distinct) if read.components else distinct
    # A missing row or field gives `()`, which is the key "null".
    return list(distinct) if {"null", *read.defaults}.isdisjoint(map(text, parts)) else None
