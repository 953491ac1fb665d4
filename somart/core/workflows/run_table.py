"""What the runtime stores about the runs of one workflow, beside their variables."""

from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from ..base import limits
from ..base.key_digest import key_digest
from ..context.call_context import Identity, JobAudience, job_identity
from ..storage.interface import TableHandle
from ..storage.overlay import Overlay
from ..storage.rows import TableEntry
from ..txn.stored_callers import StoredCallers
from ..txn.transaction import CURRENT
from ..values import Value, text
from ..values.tuple_keys import encode_key


class RunRecord(NamedTuple):
    """The identity and the owner of a run. One that version 0.4 has started gets it later.

    * `generation`: tells it from the other runs that have had its id.
    * `caller` and `audience`: who has started it, as in a `Job`. `claims` are those of that user
      if the run acts as the system.
    * `step`: the stored name of its step, or "" if version 0.4 has entered that.
    * `rounds`: how often it has entered each step.
    * `watches`: the rows whose change wakes it. `timer` is the key of a delayed wake-up.
    * `failures`: the step, the round and the reason of its latest failures.
    * `row`: whether it has had a row that can expire or be evicted. `row_timer` is the key of the
      wake-up at its expiry.
    """

    generation: str
    caller: Mapping[str, Value] | None = None
    audience: Sequence[Value] = ()
    claims: Mapping[str, Value] = {}
    step: str = ""
    rounds: Mapping[str, int] = {}
    has_parts: bool = False
    watches: Sequence[str] = ()
    timer: str = ""
    failures: Sequence[Sequence[Value]] = ()
    row: Literal["", "present", "lost"] = ""
    row_timer: str = ""

    @property
    def owner(self) -> JobAudience:
        return JobAudience(*self.audience)

    @property
    def user_claims(self) -> Mapping[str, Value]:
        return self.caller["claims"] if self.caller else self.claims

    @property
    def identity(self) -> Identity:
        return job_identity(self.caller, self.owner)

    def derived_key(self, *purpose: Value) -> str:
        """Return a key for this round of the step, which is the same after a restore."""
        return key_digest(ascii((self.generation, self.step, self.rounds.get(self.step), purpose)))


def uncounted() -> Overlay[TableHandle]:
    """Return the current transaction's rows. These reads do not count as the program's."""
    transaction = CURRENT.get()
    return Overlay(transaction.base, transaction.writes)


def key_beside(key: Value, *rest: str | int) -> str:
    """Return a tuple key that several databases keep with the rows of `key`, if that is short."""
    name = text(key)
    return encode_key([name if len(name) <= limits.RUN_KEY_CHARS else key_digest(name), *rest])


class RunTable:
    """The table with the records, watches and fan-outs. Reads may raise `NotFetched`."""

    def __init__(self, handle: TableHandle, callers: StoredCallers) -> None:
        self.handle, self._callers = handle, callers

    def get(self, key: str) -> Value:
        entry = uncounted().get(self.handle, key)
        return None if entry is None else entry.value

    def put(self, key: str, value: Value) -> None:
        CURRENT.get().write(self.handle, key, TableEntry(value))

    def delete(self, key: str) -> None:
        CURRENT.get().write(self.handle, key, None)

    def record(self, run: Value) -> RunRecord | None:
        row = self.get(key_beside(run))
        if row is None:
            return None
        record = RunRecord(**{name: row[name] for name in RunRecord._fields if name in row})
        claims = record.claims and self._callers.claims.read(record.claims)
        return record._replace(caller=self._callers.read(record.caller), claims=claims)

    def save(self, run: Value, record: RunRecord) -> None:
        claims = self._callers.claims.store(record.claims)
        record = record._replace(caller=self._callers.stored(record.caller), claims=claims)
        self.put(key_beside(run), {name: x for name, x in record._asdict().items() if x})
