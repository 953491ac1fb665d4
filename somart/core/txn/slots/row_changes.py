"""`slot.history(key)`: the changes of a row, as far as its reader may see them (design/serving.md).

A record has only the value that its write has replaced. What the write stored is the value in the
next record, or the row itself. So a history is read backwards from the row.
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import Any, Literal, NamedTuple

from ...base import limits
from ...context.call_context import BY_HAND
from ...errors import FAILURES, invalid_value, require_failed
from ...model.stored_types import StoredTypes, TypeName
from ...storage.rows import TableEntry
from ...values import Value
from ...values.dates import datetime_text
from ...values.slot_keys import unescaped
from ...values.string_format import excerpt
from ..owner import RowGuard
from ..transaction import CURRENT, Transaction, notes_of
from .row_transitions import Transition, transitions_since
from .secret_fields import SecretFields
from .slot_history import (
    Position,
    SlotHistory,
    Version,
    has_old_value,
    newest,
    row_digest,
    row_prefix,
)

_EPOCH = datetime.fromtimestamp(0, UTC)


class Change(NamedTuple):
    """An item of a history. A gap stands for any number of changes, and says nothing of them."""

    action: Literal["created", "changed", "deleted", "gap"]
    version: Version | None = None
    old: Value = None
    new: Value = None
    transition: Value = None


_GAP = Change("gap")


class _Record(NamedTuple):
    """A stored `version`, with the row that it has replaced in today's type, if any."""

    version: Version
    old: TableEntry | None


class _State(NamedTuple):
    """A row at some time. Its `digest` is that of the migration `form`, or None if unknown."""

    row: TableEntry | None
    digest: str | None
    form: str


class RowChanges:
    """The histories of one slot. `read` gives a stored row today's type, or raises SomaError."""

    def __init__(
        self,
        name: str,
        history: SlotHistory,
        read: Callable[[Value], Value],
        types: StoredTypes,
        declared: TypeName,
    ) -> None:
        self._name = name
        self._history = history
        self._read = read
        self._secrets = SecretFields(types, name, declared)

    def of(
        self,
        key: str,
        row: TableEntry | None,
        limit: Value,
        policy: RowGuard | None,
        machines: Sequence[Any] | None = None,
    ) -> list[Value]:
        """Return the newest changes under a stored key, whose `row` the caller has just read.

        With `machines`, their transitions are among them.
        """
        if type(limit) is not int or not 1 <= limit <= limits.VERSIONS_PER_ROW:
            raise invalid_value(
                f"the limit of {self._name}.history is an Int from 1 to {limits.VERSIONS_PER_ROW},"
                f" got {excerpt(limit)}"
            )
        if row is None and policy is not None and policy.hides_rows():
            return []
        stored = CURRENT.get().get(self._history.rows, key)
        now = _State(row, row_digest(stored.value) if stored else None, self._history.form)
        retained = list(self._records(key, now, limit))
        records = retained if policy is None else _until_hidden(retained, key, policy)
        if row is None and not records:
            return []
        changes = list(self._changes(now, records))
        if machines and row is not None:
            is_restricted = policy is not None and policy.hides_rows()
            since = self._visible_since(now, retained, len(records)) if is_restricted else 0
            if since is not None:
                changes = list(_with_transitions(changes, machines, unescaped(key), since))
        listed = islice(_without_repeated_gaps(changes), limit)
        if machines is None:
            return [self._as_value(change) for change in listed]
        return [{**self._as_value(change), "transition": change.transition} for change in listed]

    def _visible_since(self, state: _State, records: Sequence[_Record], visible: int) -> int | None:
        """Return since when the row is known to be readable. The first `visible` records are."""
        since = None
        for version, old in records[: visible + 1]:
            if version.get("deleted") or not self._has_led_to(version, state):
                break  # an unrecorded write may have handed the row over, at any time
            since = int(version["replaced_at"])
            if old is None:
                return since
            state = _State(old, version.get("replaced"), version.get("form", ""))
        if since is None or visible == len(records):
            return since
        # A transition that came with the handover, or on a node whose clock is ahead, is later.
        return max(since, int(records[visible].version["replaced_at"]) + limits.HISTORY_SKEW_MS)

    def _records(self, key: str, now: _State, limit: int) -> Iterator[_Record]:
        """Yield a row's retained records, newest first, until one cannot be read."""
        history = self._history
        wanted = newest(row_prefix(unescaped(key)), limit + limits.HISTORY_REORDERED)
        retained_from = history.retained_from()  # The record of a gap is older than any time.
        items = CURRENT.get().scan(history.table, wanted)
        versions = [entry.value for name, entry in items if Position.of(name).at >= retained_from]
        for version in islice(_newest_first(versions, now.digest), limit):
            if not has_old_value(version):
                yield _Record(version, None)
            elif (old := self._old_row(key, version)) is not None:
                yield _Record(version, old)
            else:
                return

    def _old_row(self, key: str, version: Version) -> TableEntry | None:
        """Return the value that a write has replaced, or None if it cannot have today's type."""
        if version.get("unconverted") or (old := self._history.upgrade(key, version)) is None:
            return None
        try:
            return TableEntry(self._read(old.value))
        except FAILURES:
            return None

    def _changes(self, state: _State, records: Sequence[_Record]) -> Iterator[Change]:
        """Yield the changes that have led to a `state`. The last is a creation or a gap."""
        for position, record in enumerate(records):
            version, old = record
            if version.get("deleted") and state.row is not None:
                break  # the earlier records are those of another row
            new = state.row and state.row.value
            if not self._has_led_to(version, state):
                yield _GAP
            elif old is None:
                yield Change("created", version, None, new)
            else:
                yield Change("changed" if state.row else "deleted", version, old.value, new)
            if old is None and not _is_restoration(records[position : position + 2]):
                return
            state = _State(old, version.get("replaced"), version.get("form", ""))
        yield _GAP

    def _has_led_to(self, version: Version, state: _State) -> bool:
        """Return whether no unrecorded write has come between a recorded one and a `state`."""
        if state.row is None:
            return bool(version.get("deleted"))
        if "stored" not in version:  # Format 2 cannot tell whether its row has expired since.
            rules = self._history.rows.rules
            return not (rules.ttl or rules.evict)
        is_comparable = state.digest is not None and version.get("form", "") == state.form
        return not is_comparable or bool(version["stored"] == state.digest)

    def _as_value(self, change: Change) -> dict[str, Value]:
        at, author, by = None, None, "system"
        if (version := change.version) is not None:
            at = datetime_text(_EPOCH + timedelta(milliseconds=version["replaced_at"]))
            if version.get("handler") == BY_HAND:  # The record has the operator's address.
                by = "operator"
            elif version.get("by") is not None or version.get("anonymous"):
                author, by = version.get("by"), "user"
        old, new = self._masked(change.old), self._masked(change.new)
        return {
            "at": at,
            "author": author,
            "by": by,
            "action": change.action,
            "old": old,
            "new": new,
        }

    def _masked(self, row: Value) -> Value:
        masked = self._secrets.masked(row)
        if masked != row:
            notes_of(CURRENT.get(), self._history)["has_masked"] = True
        return masked

    def reject_masks(self, row: Value) -> None:
        """Raise SomaError if a row has a mask, which anybody could then use as the secret."""
        if field := self._secrets.masked_field(row):
            raise require_failed(
                f"'{field}' is masked in {self._name}.history, so this write would lose it:"
                " take that field from the current row"
            )


def has_masked(transaction: Transaction, history: SlotHistory) -> bool:
    """Return whether a transaction has got masked secrets from a history."""
    return history in (transaction.policy_notes or ())


def _newest_first(versions: list[Version], digest: str | None) -> Iterator[Version]:
    """Take a row's versions from the end, but follow their digests where clocks have disagreed."""
    while versions:
        position = last = len(versions) - 1
        earliest = versions[last]["replaced_at"] - limits.HISTORY_SKEW_MS
        for candidate in range(last, max(last - limits.HISTORY_REORDERED - 1, -1), -1):
            version = versions[candidate]
            has_digests = "stored" in version or "replaced" in version
            if not has_digests or version["replaced_at"] < earliest:
                break
            if version.get("stored") == digest:
                position = candidate
                break
        version = versions.pop(position)
        # No record has stored "", so after one of format 2 the next is taken as it comes.
        digest = version.get("replaced", "") if has_old_value(version) else None
        yield version


def _until_hidden(records: list[_Record], key: str, policy: RowGuard) -> list[_Record]:
    """Return the records that are newer than the newest version that the caller may not read."""
    positions = [position for position, record in enumerate(records) if record.old]
    visible = policy.visible_versions([(key, record.old) for record in records if record.old])
    return records[: positions[visible]] if visible < len(positions) else records


def _with_transitions(
    changes: Sequence[Change], machines: Sequence[Any], entity: str, since: int
) -> Iterator[Change]:
    """Yield changes, newest first, and among them the transitions from the time `since` on."""
    *newer, oldest = changes
    is_creation = False
    if oldest.version is not None:  # Earlier transitions would be those of another row.
        is_creation = since <= oldest.version["replaced_at"]
        since = max(since, oldest.version["replaced_at"])
    pending: list[Transition] = []
    for machine in machines:
        pending += transitions_since(machine, entity, since, is_creation)
    pending.sort(key=lambda transition: transition.at)
    for change in newer:
        while pending and change.version and pending[-1].at >= change.version["replaced_at"]:
            yield _as_change(pending.pop())
        yield change
    yield from map(_as_change, reversed(pending))
    yield oldest


def _as_change(transition: Transition) -> Change:
    if transition.states is None:
        return _GAP
    return Change("changed", transition.version, transition=transition.states)


def _is_restoration(records: Sequence[_Record]) -> bool:
    """Return whether, in the first of two records, an operator has undone the second."""
    if len(records) < 2:
        return False
    creation, earlier = (record.version for record in records)
    if creation.get("handler") != BY_HAND or not earlier.get("deleted"):
        return False
    return bool(creation.get("stored") == row_digest(earlier["value"]))


def _without_repeated_gaps(changes: Sequence[Change]) -> Iterator[Change]:
    previous = None
    for change in changes:
        if not (change is _GAP and previous is _GAP):
            yield change
        previous = change
