"""Decides which clients receive an event or a progress value (design/serving.md).

`Event.rows` is a JSON list of references, and a client must pass them all. A reference has a table,
a key and what the read policies use of the row. It may end with a stamp: the row's key and digest.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial

from ..base import limits
from ..context.call_context import TIMER, CallerIdentity, JobAudience
from ..model.policy_spec import (
    CALLER,
    EARLIER_DATA,
    EARLIER_KEYS,
    PROTECTED,
    PUBLIC,
    ROW,
    UNPROTECTED,
    VALUE,
    AudienceSpec,
)
from ..storage.fetching import gather
from ..storage.rows import Key, TableEntry
from ..storage.value_codec import decode, encode, storable
from ..txn.event_hub import EVERYONE, NOBODY, Event
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, Transaction, notes_of
from ..values import Value
from .carried_rows import CarriedRows
from .denials import FAULT, DenialLog
from .job_owners import JobOwners
from .slot_policy import SlotPolicy, digest_of

_OWNER, _DELETED = "#owner", "#deleted"
"""The tables of two special references: to a `JobAudience`, and to a row that was deleted together
with the named one, such as a membership of a deleted channel.
"""


class EventAudiences:
    """The audiences of events, given the policies and all slots by table."""

    def __init__(
        self,
        policies: Mapping[str, SlotPolicy],
        slots: Mapping[str, Slot],
        owners: JobOwners,
        log: DenialLog,
    ) -> None:
        self._policies, self._slots, self._owners, self._log = policies, slots, owners, log

    # --- sending ----------------------------------------------------------------------------------

    def listeners(self, *audiences: AudienceSpec) -> str:
        """Return the rows of an event, or the kind of an unnamed one. Raises `NotFetched`."""
        if (first := audiences[0]).kind not in (PUBLIC, CALLER, ROW, VALUE):
            if not (first.table and _continues_call()):
                return first.kind
            audiences = (first._replace(kind=VALUE),)
        return self._joined({*self._references(audience) for audience in audiences})

    def _references(self, audience: AudienceSpec) -> Iterator[str]:
        if audience.kind == CALLER:
            yield self._reference_to(self._owners.current_user())
        elif audience.kind != PUBLIC and (policy := self._policies[audience.table]).read_specs:
            if audience.kind == VALUE and audience.value is not None:
                yield encode(policy.excerpt("", storable(audience.value)))[1]
            elif (key := policy.key_of(audience.value)) is None or (
                row := policy.latest(key)
            ) is None:
                yield self._nobody(f"it names a missing row of {policy.slot.name}")
            else:
                yield encode(policy.stamped_reference(key, row.value))[1]
                if CURRENT.get().get(policy.table, key) is None:
                    yield from self._deleted_rows(policy)

    def _deleted_rows(self, policy: SlotPolicy) -> Iterator[str]:
        """Yield the deleted rows that a slot's read policies may look up."""
        transaction = CURRENT.get()
        for slot in {self._slots[table] for spec in policy.read_specs for table in spec.tables}:
            pending = None if slot.rules.encrypted else transaction.writes.get(slot.table)
            if pending:
                for key, row in pending.data.items():
                    if (
                        row is None
                        and (before := transaction.base.get(slot.table, key)) is not None
                    ):
                        yield encode([_DELETED, key, slot.table.name, before.value])[1]

    def _reference_to(self, owner: JobAudience) -> str:
        if not (owner.public or owner.user or owner.token):
            return self._nobody("it has no user; name its row, or declare it [public]")
        return encode([_OWNER, "", *owner._replace(user=owner.user or None).keeping([])])[1]

    def _nobody(self, reason: str) -> str:
        self._log.explain(FAULT, reason, lambda: f"an event reaches no client: {reason}")
        return NOBODY

    def _joined(self, references: Collection[str]) -> str:
        if len(references) > limits.EVENT_SOURCE_ROWS:
            return self._nobody(f"it depends on more than {limits.EVENT_SOURCE_ROWS} rows")
        return NOBODY if NOBODY in references else f"[{','.join(sorted(references))}]"

    def _owner_of_call(self, kind: str) -> JobAudience:
        cause = CURRENT.get().cause
        return (cause and cause.audience) or self._owners.audience(AudienceSpec(kind))

    def followers(self, rows: str) -> str:
        """Return the rows of a progress value, which by default are those of its job or user."""
        if rows not in (PROTECTED, UNPROTECTED):
            return rows
        owner = self._owner_of_call(rows)
        return EVERYONE if owner.public else self._joined([self._reference_to(owner)])

    def note_result(self, owner: JobAudience) -> None:
        """Remember that the transaction has read a job's status, which its events may repeat."""
        notes_of(CURRENT.get(), self)[owner._replace(kept=()), owner.claims] = owner

    def before_commit(self, transaction: Transaction, to_wire: Callable[[Value], Value]) -> None:
        """Give each event without a named audience the rows that it may carry."""
        carried = None
        for at, event in enumerate(transaction.events):
            if (rows := event.rows) in ("", EARLIER_KEYS, EARLIER_DATA):
                carried = carried or CarriedRows(self._policies.values(), transaction, to_wire)
                rows = self._joined(carried.whole_rows(event.args) or self._sources(event, carried))
            transaction.events[at] = replace(event, rows="" if rows == EVERYONE else rows)

    def _sources(self, event: Event, carried: CarriedRows) -> set[str]:
        owners = list(notes_of(CURRENT.get(), self).values())
        is_untraced = event.rows == EARLIER_DATA or (event.rows and not carried.used)
        if is_untraced and _continues_call():
            owners.append(self._owner_of_call(PROTECTED))
        return carried.used | {self._reference_to(owner) for owner in owners if not owner.public}

    # --- receiving --------------------------------------------------------------------------------

    def may_receive(self, caller: CallerIdentity, rows: str) -> bool:
        """Return whether a caller passes all references of an event. Raises `NotFetched`."""
        if rows == NOBODY:
            return False
        transaction, references = CURRENT.get(), decode("json", rows)
        writes, transaction.writes = transaction.writes, {}
        try:
            for _, key, table, row in (item for item in references if item[0] == _DELETED):
                if table in self._slots:
                    transaction.write(self._slots[table].table, key, TableEntry(row))
            return all(gather(partial(self._passes, caller, *item) for item in references))
        finally:
            transaction.writes = writes

    def _passes(self, caller: CallerIdentity, table: str, key: Key, *row: Value) -> bool:
        if table == _OWNER:
            return self._owners.may_see(caller, JobAudience(*row))
        if (policy := self._policies.get(table)) is None:  # it may be from another version
            return table == _DELETED
        entry = TableEntry(row[0]) if row else _current_row(policy, key)
        return entry is not None and bool(policy.readable(caller, [(key, entry)]))

    def is_outdated(self, caller: CallerIdentity, rows: str, is_progress: bool) -> bool:
        """Return whether a caller who `may_receive` an old event may never have seen its rows.

        A progress stream is the history of its row, so that row only has to be still readable.
        Raises `NotFetched`.
        """
        test = self._is_gone if is_progress else self._has_changed
        return any(gather(partial(test, caller, *item) for item in decode("json", rows)))

    def _has_changed(self, caller: CallerIdentity, table: str, key: Key, *rest: Value) -> bool:
        if table == _OWNER:  # the readers of a job's row are its current ones
            return bool(JobAudience(*rest).token)
        if (policy := self._policies.get(table)) is None:
            return False
        if rest and policy.has_fixed_readers:
            return False
        if not (stamp := rest[1:]):
            return True
        row = _current_row(policy, stamp[0])
        return row is None or digest_of(row.value) != stamp[1]

    def _is_gone(self, caller: CallerIdentity, table: str, key: Key, *rest: Value) -> bool:
        policy, stamp = self._policies.get(table), rest[1:]
        if policy is None or policy.has_fixed_readers or not stamp:
            return False
        return not self._passes(caller, table, stamp[0])


def _current_row(policy: SlotPolicy, key: Key) -> TableEntry | None:
    return policy.stored(policy.table if type(key) is str else policy.slot.log, key)


def _continues_call() -> bool:
    """Return whether the transaction may be that of a job or of a step of `each`."""
    cause = CURRENT.get().cause
    return cause is not None and (
        cause.audience is not None or cause.in_batches or cause.by == TIMER
    )
