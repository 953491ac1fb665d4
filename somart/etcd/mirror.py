"""This node's copy of the data in etcd, and the translation of transactions. Performs no I/O.

The keys under the program's prefix are:

- `{table}/{key}`: a row, as the JSON array `[text, kind, written, expires]`. Log records are named
  after their writer, and ordered by the revision that created them.
- `#clock`: written by every transaction, so its revision is that of the latest one.
- `#rows/{table}`, `#keys/{table}`: written when a table's rows, or its set of keys, change. A
  handler that scanned the table compares their revisions, which prevents phantoms.
- `#tick/{schedule}`: the last due time that was served, and in which term.
- `!…`: leadership, nodes, id blocks and channels. These are not mirrored.

A channel (`TxnChannel`) is a key that a node uses for one transaction at a time. The
transaction writes its number there and compares the key's last revision, which makes it safe to
resend: it is applied at most once, and the key shows whether it was.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import msgspec

from ..cluster.raft.proposal import APPENDED, Key, Proposal, Row
from ..cluster.raft.replicated_state import DEPOSED
from ..cluster.strong.tables import StrongTables
from ..core.base.timer_ticks import Tick
from ..core.errors import SomaError
from .client import Json, from_wire, to_wire

MAX_OPERATIONS = 128
"""The default of etcd's `--max-txn-ops`."""
MAX_BYTES = 1_400_000
"""Slightly below etcd's `--max-request-bytes` (1.5 MiB), which includes the framing."""
OWN_OPERATIONS = 2
"""The operations that every transaction adds: one for its channel and one for the clock."""

GRACE_MS = 60_000

_CLOCK, _ROWS, _KEYS, _TICK = "#clock", "#rows/", "#keys/", "#tick/"
LEADER = "!leader"
_RECORD_BITS = 20
_row_decoder = msgspec.json.Decoder(tuple[str, str, int, int])


@dataclass(slots=True)
class TxnChannel:
    """A channel for one transaction at a time. `revision` is that of the last one, or 0."""

    name: str
    lease: int = 0
    revision: int = 0
    number: int = 0


@dataclass(slots=True)
class TxnResult:
    """The outcome that etcd reported for a transaction."""

    applied: bool = False
    revision: int = 0
    """The revision that the mirror must reach before the caller continues."""
    refused: str = ""
    again: bool = False
    """Whether the channel had an unexpected revision, so the transaction must be resent."""
    lost: bool = False
    """Whether the channel was deleted with its lease."""
    seen: str = ""
    """The number of the transaction that last wrote the channel."""


@dataclass(slots=True)
class TxnPlan:
    """A transaction and everything that it depends on, as of the time it was planned."""

    compares: list[Json] = field(default_factory=list)
    operations: list[Json] = field(default_factory=list)
    due: Tick | None = None
    deposed: bool = False
    """Whether the tick has already been served."""
    bytes: int = 0


class EtcdMirror:
    """The in-memory rows, with their etcd revisions."""

    def __init__(self, prefix: str, tables: StrongTables, fault: Callable[[str], None]) -> None:
        self.prefix = prefix
        self.tables = tables
        self.applied = 0
        """The revision up to which all changes are mirrored."""
        self.ticks: dict[str, tuple[int, int]] = {}
        self._fault = fault
        self._rows: dict[str, dict[Key, int]] = {}
        self._marks: dict[str, int] = {}
        self._expiry: dict[str, dict[Key, int]] = {}
        self._names: dict[tuple[str, Key], str] = {}
        self._records: dict[str, Key] = {}

    @property
    def first(self) -> str:
        """The first mirrored key, encoded for the gateway."""
        return to_wire(self.prefix + "#")

    @property
    def last(self) -> str:
        """The exclusive end of the mirrored keys, encoded for the gateway."""
        return to_wire(self.prefix[:-1] + chr(ord(self.prefix[-1]) + 1))

    def wire(self, name: str) -> str:
        """Return a key under the program's prefix, encoded for the gateway."""
        return to_wire(self.prefix + name)

    # --- changes from etcd ------------------------------------------------------------------------

    def load(self, pairs: Iterable[Json], revision: int) -> None:
        """Replace the mirror's contents with all pairs of a revision."""
        found = {from_wire(pair["key"])[len(self.prefix) :]: pair for pair in pairs}
        for table, rows in list(self._rows.items()):
            for key in list(rows):
                if self._etcd_key(table, key) not in found:
                    self._drop(table, self._etcd_key(table, key), revision)
        self._marks = {name: at for name, at in self._marks.items() if name in found}
        self.ticks = {name: at for name, at in self.ticks.items() if _TICK + name in found}
        for name, pair in sorted(found.items(), key=lambda item: int(item[1]["mod_revision"])):
            self._put(name, pair)
        self.applied = revision

    def doubt(self) -> None:
        """Invalidate all known revisions, so that the next `load` replaces every row."""
        self.applied = 0
        for rows in self._rows.values():
            for key in rows:
                rows[key] = -1

    def apply(self, events: Iterable[Json]) -> None:
        """Apply the events of a watch in order."""
        for event in events:
            pair = event["kv"]
            name = from_wire(pair["key"])[len(self.prefix) :]
            revision = int(pair["mod_revision"])
            if event.get("type") != "DELETE":
                self._put(name, pair)
            elif _is_marker_key(name):
                self._marks.pop(name, None)
                self.ticks.pop(name.removeprefix(_TICK), None)
            else:
                table, _, _ = name.partition("/")
                self._drop(table, name, revision)
            self.applied = max(self.applied, revision)

    def _put(self, name: str, pair: Json) -> None:
        revision = int(pair["mod_revision"])
        if _is_marker_key(name):
            self._marks[name] = revision
            if name.startswith(_TICK):
                due, term = msgspec.json.decode(from_wire(pair["value"]), type=tuple[int, int])
                self.ticks[name.removeprefix(_TICK)] = due, term
            return
        table, _, word = name.partition("/")
        key = self._local_key(table, name, word, int(pair["create_revision"]))
        known = self._rows.setdefault(table, {})
        if known.get(key) == revision:
            return
        known[key] = revision
        try:
            row = _row_decoder.decode(from_wire(pair.get("value", "")))
            self.tables.write(table, key, row, revision)
            if row[3]:
                self._expiry.setdefault(table, {})[key] = row[3]
        except (msgspec.DecodeError, UnicodeDecodeError, SomaError) as error:
            self._fault(
                f"error: etcd: '{self.prefix}{name}' is damaged and is treated as absent: {error}"
            )
            self.tables.write(table, key, None, revision)

    def _drop(self, table: str, name: str, revision: int) -> None:
        key = self._records.pop(name, None)
        if key is None:
            key = name[len(table) + 1 :]
        self._names.pop((table, key), None)
        self._rows.get(table, {}).pop(key, None)
        self._expiry.get(table, {}).pop(key, None)
        self.tables.write(table, key, None, revision)

    def _local_key(self, table: str, name: str, word: str, created: int) -> Key:
        """Return a row's local key. For a log record, it is derived from the creation revision."""
        found = self.tables.tables.get(table)
        if found is None or not found.log:
            return word
        index = word.rpartition(".")[2]
        key = (created << _RECORD_BITS) | (int(index) if index.isdigit() else 0)
        self._records[name] = key
        self._names[table, key] = name
        return key

    def _etcd_key(self, table: str, key: Key) -> str:
        return self._names.get((table, key)) or f"{table}/{key}"

    def size(self, table: str) -> int:
        """Return the number of rows of a table, also if this program lacks it."""
        return len(self._rows.get(table, ()))

    def overdue(self, table: str, now: int) -> list[Key]:
        """Return the expired keys, after a grace period that allows for clock skew."""
        late = self._expiry.get(table, {})
        return [key for key, expires in late.items() if expires + GRACE_MS <= now]

    # --- requests to etcd -------------------------------------------------------------------------

    def plan(self, proposal: Proposal, record: str) -> TxnPlan:
        """Plan a transaction against the current mirror. `record` names its new log records."""
        plan = TxnPlan(due=proposal.due)
        for table, key in proposal.keys:
            at = self._rows.get(table, {}).get(key, 0)
            plan.compares.append(self._compare_unchanged(self._etcd_key(table, key), at))
        for table in proposal.shapes:
            plan.compares.append(self._compare_unchanged(_KEYS + table))
        for table in proposal.tables:
            plan.compares.append(self._compare_unchanged(_ROWS + table))
        marks: dict[str, None] = {}
        read = set(proposal.keys)
        for index, (table, key, row) in enumerate(proposal.writes):
            marks[_ROWS + table] = None
            if self._write(plan, table, key, row, f"{record}.{index:04}", (table, key) in read):
                marks[_KEYS + table] = None
        if proposal.due is not None:
            self._tick(plan, proposal.due)
        for mark in marks:
            plan.operations.append(_put(self.wire(mark), ""))
        return plan

    def _write(
        self, plan: TxnPlan, table: str, key: Key, row: Row | None, record: str, read: bool
    ) -> bool:
        """Add a write to the plan, and return whether it may change the set of keys."""
        name = f"{table}/{record}" if key == APPENDED else self._etcd_key(table, key)
        plan.bytes += len(name.encode())
        if row is None:
            plan.operations.append({"request_delete_range": {"key": self.wire(name)}})
            return True
        value = msgspec.json.encode(row).decode()
        plan.bytes += len(value.encode())
        plan.operations.append(_put(self.wire(name), to_wire(value)))
        present = self.tables.tables[table].has(key)
        if present and not read:  # after a concurrent deletion, this would add a key
            there = {"key": self.wire(name), "target": "CREATE", "result": "GREATER"}
            plan.compares.append({**there, "create_revision": "0"})
        return not present

    def _tick(self, plan: TxnPlan, tick: Tick) -> None:
        """Make the plan fail if the leader has changed or the tick has already been served."""
        last = self.ticks.get(tick.schedule, (0, 0))[0]
        plan.deposed = tick.due <= last or tick.since not in (-1, last)
        leader = {"key": self.wire(LEADER), "target": "CREATE", "result": "EQUAL"}
        plan.compares.append({**leader, "create_revision": str(tick.term)})
        name = _TICK + tick.schedule
        plan.compares.append(self._compare_unchanged(name))
        value = msgspec.json.encode((tick.due, tick.term)).decode()
        plan.operations.append(_put(self.wire(name), to_wire(value)))

    def _compare_unchanged(self, name: str, revision: int | None = None) -> Json:
        at = self._marks.get(name, 0) if revision is None else revision
        return _same_revision(self.wire(name), at)

    def message(self, plan: TxnPlan, channel: TxnChannel, number: int) -> Json:
        """Return the request that submits a plan on a channel."""
        wire = self.wire(channel.name)
        failure = [_get(wire), _get(self.wire(_CLOCK))]
        if plan.due is not None:
            failure += [_get(self.wire(LEADER)), _get(self.wire(_TICK + plan.due.schedule))]
        own = [_put(wire, to_wire(str(number)), channel.lease), _put(self.wire(_CLOCK), "")]
        return {
            "compare": [_same_revision(wire, channel.revision), *plan.compares],
            "success": own + plan.operations,
            "failure": [{"request_range": each} for each in failure],
        }

    def verdict(self, plan: TxnPlan, channel: TxnChannel, number: int, response: Json) -> TxnResult:
        """Interpret etcd's response, and update the channel's revision."""
        if response.get("succeeded"):
            channel.revision = int(response["header"]["revision"])
            return TxnResult(applied=True, revision=channel.revision)
        ranges = [each["response_range"].get("kvs", []) for each in response["responses"]]
        seen = ranges[0][0] if ranges[0] else None
        at = 0 if seen is None else int(seen["mod_revision"])
        last = "" if seen is None else from_wire(seen["value"])
        if last == str(number):
            channel.revision = at
            return TxnResult(applied=True, revision=at)
        if at != channel.revision:
            lost, channel.revision = at == 0, at
            return TxnResult(again=not lost, lost=lost, seen=last)
        clock = int(ranges[1][0]["mod_revision"]) if ranges[1] else 0
        rejected = "conflict"
        if plan.due is not None:
            rejected = _tick_rejection_reason(plan.due, ranges[2], ranges[3])
        return TxnResult(revision=clock, refused=rejected)


def _is_marker_key(name: str) -> bool:
    return name == _CLOCK or name.startswith((_ROWS, _KEYS, _TICK))


def _tick_rejection_reason(tick: Tick, leader: list[Json], last: list[Json]) -> str:
    if not leader or int(leader[0]["create_revision"]) != tick.term:
        return DEPOSED
    if last:
        served = msgspec.json.decode(from_wire(last[0]["value"]), type=tuple[int, int])
        if tick.due <= served[0]:
            return DEPOSED
    return "conflict"


def _same_revision(wire: str, revision: int) -> Json:
    return {"key": wire, "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}


def _put(wire: str, value: str, lease: int = 0) -> Json:
    found: dict[str, Any] = {"key": wire, "value": value}
    if lease:
        found["lease"] = str(lease)
    return {"request_put": found}


def _get(wire: str) -> Json:
    return {"key": wire}


def size_limit_violation(plan: TxnPlan, most_operations: int = MAX_OPERATIONS) -> str:
    """Return why a plan exceeds etcd's limits, or "" if it does not."""
    count = max(len(plan.compares), len(plan.operations)) + OWN_OPERATIONS
    if count > most_operations:
        return (
            f"the transaction is too large: it has {count} operations, and etcd allows "
            f"{most_operations} (--max-txn-ops); use smaller batches"
        )
    if plan.bytes > MAX_BYTES:
        return (
            f"the transaction is too large: it writes {plan.bytes} bytes, and etcd allows "
            f"{MAX_BYTES} (--max-request-bytes); use smaller batches"
        )
    return ""
