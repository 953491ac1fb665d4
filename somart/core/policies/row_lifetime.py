"""The tokens with which the rights of the jobs that name a row end together with that row."""

from functools import partial

from ..model.policy_spec import IDENTITY
from ..model.slot_properties import SlotRules
from ..storage.fetching import gather
from ..storage.rows import Key, TableEntry
from ..txn.cell import CellHost
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT


class RowLifetime:
    """The tokens of a slot's rows. Methods can be repeated after `NotFetched`.

    A row gets a token when a job first names it. A later row under its key has another.
    """

    def __init__(self, app: CellHost, slot: Slot, has_jobs: bool) -> None:
        self._app, self._table = app, slot.table
        rules = SlotRules(slot.rules.persistent, encrypted=slot.rules.encrypted, ttl=slot.rules.ttl)
        self._tokens = app.engine.table(slot.table.name + IDENTITY, rules) if has_jobs else None

    def token(self, key: Key) -> str:
        """Return the token of a row, or "" if it has none."""
        entry = None if self._tokens is None else CURRENT.get().get(self._tokens, key)
        return "" if entry is None else str(entry.value)

    def ensure_token(self, key: Key) -> str:
        """Return the token of a row, which is created if necessary."""
        if not (token := self.token(key)):
            token = "trial" if CURRENT.get().trial else self._app.new_key()  # for equal states
            self.store_token(key, token)
        return token

    def store_token(self, key: Key, token: str) -> None:
        """Give a row a token, which expires with it."""
        assert self._tokens is not None
        row = CURRENT.get().get(self._table, key)
        CURRENT.get().write(self._tokens, key, row and TableEntry(token, row.written, row.expires))

    def begin(self, key: str) -> None:
        """Clear the token that an earlier row has left under the key of a new one."""
        if self._tokens is not None:
            CURRENT.get().write(self._tokens, key, None)

    def before_commit(self) -> None:
        """Delete the tokens of the deleted rows, and let the others expire with their rows."""
        pending = CURRENT.get().writes.get(self._table)
        if pending is not None and self._tokens is not None:
            gather(partial(self._follow, *row) for row in pending.data.items())

    def _follow(self, key: str, row: TableEntry | None) -> None:
        if row is None:
            self.begin(key)
        elif row.expires and (token := self.token(key)):
            self.store_token(key, token)
