"""A node's event log: changes of build and of cluster membership.

Build changes are stored with the data, so that operators can see what ran before. Other events are
held only in this process; the log keeps them for longer.
"""

import json
import re
from collections import deque
from collections.abc import Iterator
from hashlib import sha256

from ..base.build_certificate import CERTIFICATE
from ..base.log_escaping import printable
from ..model.slot_properties import SlotRules
from ..storage.entities import HistoryRecord, parse_history_row
from ..storage.interface import Reader
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT
lazy from ..txn.host import Host
lazy from ..txn.program import ProgramSpec

TABLE = "#news"
_MAX_EVENTS = 50
_ID = 8
"""The number of digest characters in a build id."""
_VIEW = re.compile(r"^node '(.+)' \((\d+) nodes, leader: (yes|no)\)")
"""Matches a log line that is reworded for the dashboard, where it would suggest no leader."""


class NodeEvents:
    """The recent events of one app."""

    def __init__(self, app: Host) -> None:
        self._app = app
        self._received: deque[HistoryRecord] = deque(maxlen=_MAX_EVENTS)
        self._table = app.engine.table(TABLE, SlotRules(persistent=app.persistent))

    def notify(self, what: str) -> None:
        """Record an event at the current time."""
        self._received.append(
            HistoryRecord(self._app.engine.clock(), printable(_VIEW.sub(_describe_view, what)))
        )

    def steps(self, hints: Reader | None = None) -> Iterator[HistoryRecord]:
        """Yield all known events, unordered. Each record's `state` holds the description."""
        yield from self._received
        entry = (hints or self._app.engine.hints()).get(self._table, "builds")
        yield from () if entry is None else parse_history_row(entry.value)

    def begin(self) -> None:
        """Record the current build if it is new. Call this in a transaction at startup."""
        transaction, spec = CURRENT.get(), self._app.spec
        before = transaction.get(self._table, "build")
        build, handlers = build_of(spec), sorted(_handlers(spec))
        known = {} if before is None else json.loads(before.value)
        if known.get("id") == build:
            return
        what = f"build {build}"
        if known:
            what += f" replaced {known['id']}{_difference(known['handlers'], handlers)}"
        entry = transaction.get(self._table, "builds")
        retained = [] if entry is None else entry.value.splitlines(keepends=True)[1 - _MAX_EVENTS :]
        lines = "".join([*retained, f"{self._app.engine.clock()}\t{what}\n"])
        transaction.write(self._table, "builds", TableEntry(lines))
        now = {"id": build, "handlers": handlers}
        transaction.write(self._table, "build", TableEntry(json.dumps(now)))


def _describe_view(view: re.Match[str]) -> str:
    node, count, leads = view.groups()
    here = "1 node is up" if count == "1" else f"{count} nodes are up"
    return f"{here}; {node} {'leads' if leads == 'yes' else 'does not lead'}"


def build_of(spec: ProgramSpec) -> str:
    """Return a short id for this exact program, from its certificate or else its sources."""
    try:
        if spec.folder is not None:
            return str(json.loads((spec.folder / CERTIFICATE).read_bytes())["seal"])[:_ID]
    except OSError, ValueError, KeyError:
        pass
    text = json.dumps(dict(spec.source_map.sources), sort_keys=True)
    return sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:_ID]


def _handlers(spec: ProgramSpec) -> list[str]:
    return [f"{cell.soma_path}.{name}" for cell in spec.live for name in cell.soma_handlers]


def _difference(before: list[str], now: list[str]) -> str:
    """Describe up to six added and removed handlers."""
    more = [f"+ {name}" for name in now if name not in before]
    less = [f"- {name}" for name in before if name not in now]
    return f" ({', '.join([*more, *less][:6])})" if more or less else ""
