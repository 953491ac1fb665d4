"""Enforces the policies of one slot, and of the state machines that follow it."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import compress
from operator import not_
from typing import NamedTuple, Protocol, cast

from ..base.key_digest import key_digest
from ..context.call_context import CallerIdentity, JobIdentity, tenant_of
from ..errors import REQUIRE_FAILED, SomaError
from ..model.policy_spec import DELETE, INSERT, READ, UPDATE, PolicySpec
from ..storage.cursor import Cursor
from ..storage.interface import TableHandle
from ..storage.readers import header_of
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import encode
from ..txn.cell import Cell
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, Transaction, notes_of
from ..values import Value
from ..values.string_format import excerpt
from .denials import FAULT, HIDDEN, REJECTED, DenialLog
from .predicate import Predicate
from .rights import CHECKER, current_caller, is_restricted
from .row_lifetime import RowLifetime
from .tenant_predicate import WithinPage, WithinTenant
from .tenant_scopes import ScopedCaller
from .visible_rows import NO_VALUE, RowsWithoutValues, VisibleCursor, VisibleRows, without_values
lazy from ..model.query import Clauses

TRACKED = "tracked"
"""Among a transaction's notes, it has rows remembered even if the program has no events."""


class Denial(NamedTuple):
    """A hidden row or a rejected write. `policy` is empty if there was none to evaluate."""

    policy: str
    slot: str
    operation: str
    key: Key


class Observers(Protocol):
    """Who is told of hidden rows and rejected writes."""

    observer: Callable[[Denial], None] | None
    log: DenialLog
    read_only_handlers: set[tuple[str, str]]


class Forbidden(SomaError):
    """The rejection of a write. It names no policy, because that could depend on a hidden row."""

    def __init__(self, slot: str) -> None:
        super().__init__(f"forbidden: a policy of '{slot}' rejects this write", REQUIRE_FAILED)
        self.status, self.client_message = 403, "forbidden"


class SlotPolicy:
    """The `RowGuard` of a slot, which it installs there."""

    def __init__(
        self, cell: Cell, slot: Slot, specs: Sequence[PolicySpec], observers: Observers
    ) -> None:
        self._observers, self._log = observers, observers.log
        self.lifetime = RowLifetime(cell.app, slot, specs[0].jobs)
        self.slot, self.table = slot, slot.table
        self._predicates: dict[str, list[Predicate]] = {}
        for spec in specs:
            own = [Predicate(spec, slot, cell)] if spec.method else []
            for operation in spec.operations:
                self._predicates.setdefault(operation, []).extend(own)
        self._within_tenant = [WithinTenant(slot, specs[0].tenant)] if specs[0].tenant else []
        self._within_page = WithinPage(slot, specs[0].tenant) if specs[0].tenant else None
        self._shown_by_page = None if specs[0].of_tenants else self._within_page
        """A page may name and list its user's other tenants, but not show their rows."""
        self._has_tenant_in_value = any(not x.startswith("_key") for x in specs[0].tenant)
        self._readers = self._predicates[READ]
        self.read_specs = [predicate.spec for predicate in self._readers]
        self.has_fixed_readers = all(spec.fixed for spec in self.read_specs)
        self._reads_by_value = _use_values(self._readers)
        self._deletes_by_value = _use_values([*self._readers, *self._predicates.get(DELETE, ())])
        self._has_events = specs[0].events
        self._read_only = observers.read_only_handlers
        self._all_rows = slot.view
        slot.protect(self)
        if self._readers or self._shown_by_page:
            slot.view, slot.key_view = self._view, self._key_view

    def _tests(self, caller: CallerIdentity, operation: str) -> Sequence[Predicate]:
        """Return what a caller must pass. An operation that is open to all needs no tenant."""
        predicates = self._predicates[operation]
        if predicates and self._within_tenant and tenant_of(caller) is not None:
            return self._within_tenant
        return predicates

    # --- reading ----------------------------------------------------------------------------------

    def _page_test(self, caller: CallerIdentity) -> WithinPage | None:
        """Return what hides the rows of other tenants from a page."""
        return self._shown_by_page if type(caller) is ScopedCaller and caller.hides_rows else None

    def hides_rows(self) -> bool:
        caller = current_caller()
        return is_restricted(caller) if self._readers else self._page_test(caller) is not None

    def may_leave_page(self, equalities: Mapping[str, Value]) -> bool:
        if type(caller := current_caller()) is not ScopedCaller:
            return False
        test = self._page_test(caller)
        return test is not None and not test.is_implied(caller, equalities)

    def needs_rows(self) -> bool:
        return self.hides_rows() or self.tracks_rows()

    def needs_values(self, deletes: bool = False) -> bool:
        uses_values = self._deletes_by_value if deletes else self._reads_by_value
        caller = current_caller()
        uses_values |= tenant_of(caller) is not None
        uses_values |= self._has_tenant_in_value and type(caller) is ScopedCaller
        return (uses_values and is_restricted(caller)) or self.tracks_rows()

    def needs_every_row(self) -> bool:
        caller, is_observed = current_caller(), self._observers.observer is not None
        keeps_row = isinstance(caller, JobIdentity) and caller.audience.table == self.table.name
        return is_observed or self._log.is_recording or keeps_row

    def rows_of_job(self) -> Clauses | None:
        caller = current_caller()
        if not (self._within_tenant and (tenant := tenant_of(caller)) is not None):
            return None
        return self._within_tenant[0].clauses(tenant)

    def logs_hidden_rows(self) -> bool:
        return self._log.includes(HIDDEN)

    def _observe(self, denial: Denial) -> None:
        if self._observers.observer is not None and not CURRENT.get().is_rehearsal:
            self._observers.observer(denial)

    def _view(self) -> Transaction:
        rows = self._all_rows()
        return cast("Transaction", VisibleRows(rows, self.visible)) if self.needs_rows() else rows

    def _key_view(self) -> Transaction:
        if not self.needs_rows():
            return CURRENT.get()
        if self.needs_values():
            return self._view()
        keys = cast("Transaction", RowsWithoutValues(CURRENT.get()))
        return cast("Transaction", VisibleRows(keys, self.visible))

    def cursor(self, cursor: Cursor, table: TableHandle, has_values: bool) -> Cursor:
        return cast("Cursor", VisibleCursor(cursor, partial(self.selected, table, has_values)))

    def selected(self, table: TableHandle, has_values: bool, rows: list[Item]) -> Sequence[Item]:
        if not has_values:
            return self.visible(without_values(key for key, _ in rows))
        return self.slot.translated(rows, table)

    def _of_page(self, caller: ScopedCaller, rows: list[Item]) -> list[Item]:
        """Return the rows without those of the tenants that the running page hides."""
        test = self._page_test(caller)
        if test is None or all(verdicts := test.verdicts(caller, rows)):
            return rows
        self._explain(caller, test, READ, *rows[verdicts.index(False)])
        return list(compress(rows, verdicts))

    def visible(self, rows: list[Item]) -> list[Item]:
        if is_restricted(caller := current_caller()):
            rows = self.readable(caller, rows)
        if type(caller) is ScopedCaller:
            rows = self._of_page(caller, rows)
        self._track(rows)
        return rows

    def visible_versions(self, versions: list[Item]) -> int:
        # A job's kept right is to the row as it is, so this does not use `readable`.
        caller = current_caller()
        tests = [*self._tests(caller, READ)] if is_restricted(caller) else []
        if (page_test := self._page_test(caller)) is not None:
            tests.append(page_test)
        for test in tests:
            if not all(verdicts := test.verdicts(caller, versions)):
                versions = versions[: verdicts.index(False)]
        self._track(versions)
        return len(versions)

    def _track(self, rows: list[Item]) -> None:
        if self.tracks_rows():
            notes_of(CURRENT.get(), self).update({(key, id(row.value)): row for key, row in rows})

    def readable(self, caller: CallerIdentity, rows: list[Item]) -> list[Item]:
        """Return those of some translated rows that a caller may read."""
        for predicate in self._tests(caller, READ):
            if not all(verdicts := predicate.verdicts(caller, rows)):
                if (kept := self._kept_row(caller, READ, predicate)) is not None:
                    verdicts = [
                        ok or row[0] == kept for ok, row in zip(verdicts, rows, strict=True)
                    ]
                self._report_hidden(caller, predicate, [*compress(rows, map(not_, verdicts))])
                rows = list(compress(rows, verdicts))
        return rows

    def _report_hidden(
        self, caller: CallerIdentity, predicate: Predicate, rows: list[Item]
    ) -> None:
        for key, _ in rows:
            self._observe(Denial(predicate.spec.name, self.slot.name, READ, key))
        errors = predicate.errors
        for key, row in ([row for row in rows if row[0] in errors] or rows)[:1]:
            self._explain(caller, predicate, READ, key, row)

    def _explain(
        self,
        caller: CallerIdentity,
        predicate: Predicate,
        operation: str,
        key: Key,
        *rows: TableEntry,
    ) -> None:
        def describe() -> str:
            action = "hid" if operation == READ else f"rejected the {operation} of"
            reason = predicate.reason(caller, key, *(row.value for row in rows))
            return f'policy "{predicate.spec.name}" {action} {self.row_text(key)}: {reason}'

        level = HIDDEN if operation == READ else REJECTED
        self._log.explain(FAULT if key in predicate.errors else level, predicate, describe)

    def explain_rejection(self, operation: str, key: Key) -> None:
        """Log why an operation is rejected that needs a visible row."""
        caller, row = current_caller(), self.latest(key)
        if row is None:
            problem = f"rejected the {operation} of {self.row_text(key)}: there is no such row"
            self._log.explain(REJECTED, self, lambda: problem)
            return
        for predicate in self._tests(caller, READ):
            if not predicate.holds(caller, key, row.value):
                self._explain(caller, predicate, operation, key, row)

    def row_text(self, key: Key) -> str:
        """Return a row's name for the log."""
        if type(key) is not str or not key or self.slot.rules.encrypted:
            return f"a row of {self.slot.name}"
        return f"{self.slot.name}[{excerpt(self.slot.visible_key(key))}]"

    def tracks_rows(self) -> bool:
        transaction = CURRENT.get()
        if not self._readers or (cause := transaction.cause) is None or cause.caller is CHECKER:
            return False
        may_emit = self._has_events and (cause.cell, cause.handler) not in self._read_only
        return may_emit or TRACKED in (transaction.policy_notes or ())

    def reference(self, key: Key, row: Value) -> list[Value]:
        """Return what an event carries of a stored row."""
        if self.slot.rules.encrypted:  # events are not, so the row is read again for each listener
            return [self.table.name, key]
        return self.excerpt(key, row)

    def stamped_reference(self, key: Key, row: Value) -> list[Value]:
        """Return a `reference` with the key and the digest by which a replay recognizes the row."""
        reference = self.reference(key, row)
        return reference if self.slot.rules.encrypted else [*reference, key, digest_of(row)]

    def excerpt(self, key: Key, row: Value) -> list[Value]:
        """Return a row's table, and as much of its key and value as the read policies use."""
        specs = self.read_specs
        if type(row) is dict and all(one.uses is not None for one in specs):
            row = {name: row[name] for one in specs for name in one.uses or () if name in row}
        return [self.table.name, key if any(one.keyed for one in specs) else "", row]

    def used_rows(self, transaction: Transaction) -> list[tuple[Key, Value]]:
        """Return the rows that a transaction's code has read or written, if they are tracked."""
        return [(key, row.value) for (key, _), row in notes_of(transaction, self).items()]

    def stored(self, table: TableHandle, key: Key) -> TableEntry | None:
        """Return a translated row, even if it is hidden."""
        return self._all_rows().get(table, key)

    def key_of(self, value: Value) -> str | None:
        """Return the stored form of a key, or None if no row can have it."""
        try:
            return None if value is None else self.slot.row_key(value)
        except SomaError:
            return None

    def latest(self, key: Key) -> TableEntry | None:
        """Return a row like `stored`, even if this transaction has deleted it."""
        transaction = CURRENT.get()
        entry = transaction.get(self.table, key) or transaction.base.get(self.table, key)
        return entry and TableEntry(self.slot.read(entry.value))

    def may_read(self, caller: CallerIdentity, key: Key) -> bool:
        """Return whether the `latest` row exists for a caller."""
        if (row := self.latest(key)) is None:
            return False
        return not is_restricted(caller) or bool(self.readable(caller, [(key, row)]))

    # --- the rights that jobs keep ----------------------------------------------------------------

    def _verdicts(
        self, caller: CallerIdentity, operation: str, key: Key, row: TableEntry | None
    ) -> Iterator[tuple[str, bool]]:
        """Yield each policy's name and its verdict on a row. An update leaves the row as it is."""
        change = {INSERT: (None, row), UPDATE: (row, row)}.get(operation, (row, None))
        for predicate in self._tests(caller, operation):
            yield predicate.spec.name, self._passes(caller, predicate, operation, key, change)

    def permits(
        self, caller: CallerIdentity, operation: str, key: Key, row: TableEntry | None
    ) -> bool:
        """Return whether all policies of an operation hold for a translated row."""
        return all(holds for _, holds in self._verdicts(caller, operation, key, row))

    def rights_to(self, key: Key) -> list[str]:
        """Return the `JobAudience.kept` of a visible row. Policies may share a name."""
        verdicts = [
            (f"{operation} {name}", holds)
            for operation in (READ, UPDATE, DELETE)
            for name, holds in self._verdicts(current_caller(), operation, key, self.latest(key))
        ]
        return [right for right, _ in verdicts if (right, False) not in verdicts]

    def excludes(self, caller: CallerIdentity, key: Key) -> bool:
        """Return whether a row exists that a caller may not read, apart from any kept right.

        A policy that ignores the caller hides the row from everybody, as a deletion does.
        """
        if (row := self.stored(self.table, key)) is None:
            return False
        personal = (test for test in self._tests(caller, READ) if test.spec.of_caller)
        return not all(predicate.holds(caller, key, row.value) for predicate in personal)

    def check_job_about(self, key: Key) -> None:
        """Reject a job about a row outside the page's tenant, since the job has no such limit."""
        caller, test = current_caller(), self._within_page
        if test is None or type(caller) is not ScopedCaller or not self.may_read(caller, key):
            return
        if (row := self.latest(key)) and not test.holds(caller, key, row.value):
            self._explain(caller, test, UPDATE, key, row)
            raise self._rejection(test.spec.name, UPDATE, key)

    def may_change(self, key: Key) -> bool:
        """Return whether the caller may update or delete a visible row."""
        caller, row = current_caller(), self.latest(key)
        return self.permits(caller, UPDATE, key, row) or self.permits(caller, DELETE, key, row)

    def _kept_row(self, caller: CallerIdentity, operation: str, predicate: Predicate) -> str | None:
        """Return the key of the row for which a job's caller still passes a policy."""
        if not (isinstance(caller, JobIdentity) and predicate.spec.of_caller):
            return None
        job = caller.audience
        is_kept = job.table == self.table.name and f"{operation} {predicate.spec.name}" in job.kept
        return job.key if is_kept and self.lifetime.token(job.key) == job.token else None

    # --- writing ----------------------------------------------------------------------------------

    def check_write(self, table: TableHandle, key: Key, stored: Value) -> None:
        new = TableEntry(self.slot.read(stored))
        old = None if table.log else self.stored(table, key)
        if old is None and not table.log:
            self.lifetime.begin(key)
        if is_restricted(caller := current_caller()):
            if old is not None and not self.readable(caller, [(key, old)]):
                self.explain_rejection(UPDATE, key)
                raise Forbidden(self.slot.name)
            self._check(INSERT if old is None else UPDATE, key, old, new)
        if self.tracks_rows():
            notes_of(CURRENT.get(), self)[key, id(new.value)] = new

    def may_delete(self, key: Key) -> bool:
        # It is read also for the system, whose events may name the row.
        row = self._row(key, self.needs_values(deletes=True))
        if not is_restricted(current_caller()):
            return True
        if row is not None:
            self._check(DELETE, key, row, None)
        return row is not None

    def _check(
        self, operation: str, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if operation not in self._predicates:  # a List slot that is used as a Map
            raise self._rejection("", operation, key)
        predicates = self._tests(caller := current_caller(), operation)
        if self._within_page and type(caller) is ScopedCaller:
            predicates = [*predicates, self._within_page]
        for predicate in predicates:
            if not self._passes(caller, predicate, operation, key, (old, new)):
                self._explain(caller, predicate, operation, key, *filter(None, (old, new)))
                raise self._rejection(predicate.spec.name, operation, key)

    def _passes(
        self,
        caller: CallerIdentity,
        predicate: Predicate,
        operation: str,
        key: Key,
        change: tuple[TableEntry | None, TableEntry | None],
    ) -> bool:
        (old, new), rows = change, [(key, row) for row in change if row]
        if predicate.spec.of_changes:
            holds = predicate.holds(caller, key, old and old.value, new and new.value)
        else:
            holds = all(predicate.verdicts(caller, rows))
        if holds or self._kept_row(caller, operation, predicate) != key:
            return holds
        # A kept right must not move the row to another tenant.
        return len({encode(predicate.used_of(row.value)) for _, row in rows}) == 1

    def _rejection(self, policy: str, operation: str, key: Key) -> Forbidden:
        self._observe(Denial(policy, self.slot.name, operation, key))
        return Forbidden(self.slot.name)

    def _row(self, key: Key, has_value: bool = True) -> TableEntry | None:
        """Return a visible row, even if this transaction has deleted it: its entity may follow."""
        transaction, table = CURRENT.get(), self.table
        if has_value:
            row = self.latest(key)
        else:
            exists = transaction.header(table, key) or header_of(transaction.base, table, key)
            row = exists and NO_VALUE
        return row if row and self.visible([(key, row)]) else None

    # --- entities ---------------------------------------------------------------------------------

    def hides_entity(self, entity: str) -> bool:
        has_no_row = self.needs_rows() and self._row(self.slot.stored_key(entity)) is None
        return has_no_row and self.hides_rows()

    def check_transition(self, entity: str) -> None:
        if is_restricted(current_caller()):
            if (row := self._row(key := self.slot.stored_key(entity))) is None:
                self.explain_rejection("transition", key)
                raise self._rejection("", UPDATE, key)
            self._check(UPDATE, key, row, row)

    def may_forget(self, entity: str) -> bool:
        return self.may_delete(self.slot.stored_key(entity))


def digest_of(row: Value) -> str:
    """Return a digest of a translated row."""
    return key_digest(encode(row)[1])


def _use_values(predicates: Sequence[Predicate]) -> bool:
    """Return whether any condition reads more of a row than its key."""
    return any(test.spec.of_changes or test.spec.fields != () for test in predicates)
