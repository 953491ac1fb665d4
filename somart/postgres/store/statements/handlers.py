"""Chooses the statement for a call, and stops using those that keep fetching too little."""

from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from typing import Any

import trio

from ....core.base import limits
from ....core.context.call_context import CallerIdentity
from ....core.errors import SomaError
from ....core.model import read_plan as r
from ....core.storage.index_ranges import IndexUnusable
from ....core.storage.interface import RunPlan
from ....core.txn.host import Host
from ....core.txn.sessions import CURRENT_SESSIONS, REVOCATIONS, revocation_keys
from ..batches.node_state import NodeState
from ..connections.connection import DatabaseError, Pool
from ..layout.table import PostgresTable
from ..reads.fetcher import Fetcher
from .builder import StatementBuilder
from .facts import Facts
from .given import Call, GivenTerms
from .reader import StatementReader
from .scopes import Parameters
from .sender import Forms, Request, Sender

Fetched = StatementReader | SomaError | None
"""The reader for a run, the outage that prevents it, or None if it must read for itself."""

_MOST_VARIANTS = 256
"""The statements of one handler. Calls with yet other optional arguments get none."""
_MOST_SKIPPED, _MOST_REACH = 256, 16.0


class Variant:
    """A handler's statement for some outcomes of its tests.

    After a miss it is tried with longer pages and, once they are the longest, `skipped` for some
    calls. Both measures grow with each miss and shrink with each use, so a statement that never
    suffices costs little. The misses of calls that were under way together count once.
    """

    def __init__(self, forms: Forms, parameters: Parameters) -> None:
        self.forms = forms
        self._encoders = parameters.encoders
        self.skipped = self.misses = 0
        self._has_reach = parameters.has_reach
        self._backoff = self._reach = 1.0

    def parameters(self, call: Call) -> list[bytes | None]:
        """Return the parameters for a use of the statement."""
        self._backoff = max(1.0, self._backoff / 2)
        self._reach = call.reach = max(1.0, self._reach * 0.999)
        values = []
        for encode in self._encoders:
            try:
                values.append(encode(call))
            except Exception:  # no row has this key, and the handler may not even look for it
                values.append(None)
        return values

    def note_miss(self, earlier: int) -> None:
        """Record the miss of a call that was sent after a number of `earlier` misses."""
        if earlier < self.misses:
            return
        self.misses += 1
        if 2 * self._reach > _MOST_REACH or not self._has_reach:
            self.skipped = int(self._backoff)
            self._backoff = min(4 * self._backoff, 2 * _MOST_SKIPPED)
        self._reach = min(4 * self._reach, _MOST_REACH)


class PlannedHandler:
    def __init__(
        self, app: Any, grows: bool, plan: Callable[[], r.Terms], builtins: Mapping[str, Any]
    ) -> None:
        self.grows = grows
        self.terms = plan()
        self.given = GivenTerms(self.terms, builtins, lambda name: app.settings.read(name))
        self.variants: dict[tuple[int, ...], Variant | None] = {}
        has_ranges = any(term.op in (r.QUERY, r.SIZE) for term in self.terms)
        self.seconds = limits.POSTGRES_SCAN_SECONDS if has_ranges else limits.POSTGRES_SECONDS


class HandlerStatements:
    """The statements of the handlers that have a read plan, once an app is attached."""

    def __init__(
        self, pool: Pool, tables: Mapping[str, PostgresTable], node: NodeState, fetcher: Fetcher
    ) -> None:
        self._pool, self._tables, self._node, self._fetcher = pool, tables, node, fetcher
        self._sender = Sender(pool)
        self.app: Host | None = None
        self.placement_query = ""
        """On a shard, the query for `Facts.placement`."""
        self._handlers: dict[Hashable, PlannedHandler | None] = {}
        self._notify: Callable[[str], None] = lambda _line: None
        self._reported: set[str] = set()

    def start(self, nursery: trio.Nursery, notify: Callable[[str], None]) -> None:
        self._notify = notify
        self._sender.start(nursery)

    def handler(self, plan: RunPlan) -> PlannedHandler | None:
        """Return the handler of a call if it has a read plan."""
        if self.app is None or not plan.read_only or not isinstance(name := plan.name, tuple):
            return None
        if name not in self._handlers:
            cell = self.app.cells.get(name[0])
            info = cell.soma_handlers.get(name[1]) if cell else None
            planned = info.read_plan if info else None
            self._handlers[name] = (
                PlannedHandler(self.app, info.grows, *planned) if info and planned else None
            )
        return self._handlers[name]

    def _variant(self, handler: PlannedHandler, call: Call) -> Variant | None:
        outcomes = len(call.sessions), *[not call.values[at] for at in handler.given.tests]
        if outcomes not in handler.variants and len(handler.variants) < _MOST_VARIANTS:
            assert self.app is not None
            builder = StatementBuilder(self.app, self._tables, handler.terms, call)
            try:
                forms = builder.forms(self._pool.guard, self.placement_query)
            except IndexUnusable:
                forms = None
            except Exception as error:  # a statement only saves time, so the call must not fail
                forms = None
                self._notify(
                    f"warning: the statement of a handler could not be built ({error!r}),"
                    " so it reads in several statements instead"
                )
            variant = Variant(forms, builder.parameters) if forms else None
            handler.variants[outcomes] = variant
        return handler.variants.get(outcomes)

    def submit(
        self,
        plan: RunPlan,
        args: Sequence[Any],
        caller: CallerIdentity | None,
        then: Callable[[Fetched], None],
    ) -> bool:
        """Send the statement of a call, or return False if it has none."""
        if (handler := self.handler(plan)) is None:
            return False
        sessions = CURRENT_SESSIONS.get() if REVOCATIONS in self._tables else ()
        keys = revocation_keys(sessions[0]) if sessions else ()
        call = Call(handler.given.values(args, caller), self._node.clock(), keys)
        if (variant := self._variant(handler, call)) is None:
            return False
        if variant.skipped:
            variant.skipped -= 1
            return False
        local_commits = self._node.local_writes.applied
        note_miss = partial(variant.note_miss, variant.misses)

        def done(result: Facts | SomaError) -> None:
            if isinstance(result, SomaError):
                then(self._failed(note_miss, result))
            else:
                then(StatementReader(self._fetcher, local_commits, result, note_miss))

        parameters = variant.parameters(call)
        self._sender.submit(
            Request(variant.forms, parameters, handler.grows, handler.seconds, done)
        )
        return True

    async def fetch(self, plan: RunPlan, caller: CallerIdentity | None) -> Fetched:
        """Return the result of a call's statement."""
        send, receive = trio.open_memory_channel[Fetched](1)
        is_sent = self.submit(plan, plan.args, caller, send.send_nowait)
        return await receive.receive() if is_sent else None

    def _failed(self, note_miss: Callable[[], None], error: SomaError) -> Fetched:
        """Return an outage. A statement that the server rejects, as for NaN in JSON, is a miss."""
        if not (isinstance(error, DatabaseError) and error.rejected and error.state):
            return SomaError(error.message, error.kind)
        note_miss()
        if error.state.startswith(("22", "42", "54")) and error.state not in self._reported:
            self._reported.add(error.state)  # its message could quote a row
            self._notify(
                f"warning: PostgreSQL rejected the statement of a handler (SQLSTATE {error.state}),"
                " which reads in several statements instead; the server's log has the details"
            )
        return None
