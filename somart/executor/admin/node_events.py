"""What has happened to a node: builds that replaced each other, members that came and went.

Builds are kept with the data, as who is on call wants to know what ran before. The rest is of this
process alone; the log has it for longer.
"""

from __future__ import annotations

import json
import re
from collections import deque
from collections.abc import Iterator
from hashlib import sha256
from typing import TYPE_CHECKING

from ...base.build_certificate import CERTIFICATE
from ...base.log_escaping import printable
from ...storage.history.entity_history import HistoryRecord, parse_history_row
from ...storage.table import TableEntry
from ...txn.slot_properties import SlotRules
from ...txn.transaction import CURRENT

if TYPE_CHECKING:
    from ...model.program_spec import ProgramSpec
    from ..app import App

TABLE = "#news"
_KEPT = 50
_ID = 8
"""Characters of the digest that names a build."""
_VIEW = re.compile(r"^node '(.+)' \((\d+) nodes, leader: (yes|no)\)")
"""A line of the log that reads, on a page, as if nobody led."""


class NodeEvents:
    """The news of one app."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._heard: deque[HistoryRecord] = deque(maxlen=_KEPT)
        self._table = app.engine.table(TABLE, SlotRules(persistent=app.persistent))

    def tell(self, what: str) -> None:
        """Something has happened."""
        self._heard.append(
            HistoryRecord(self._app.engine.clock(), printable(_VIEW.sub(_describe_view, what)))
        )

    def steps(self) -> Iterator[HistoryRecord]:
        """All that is known, in no order; what happened is in `state`."""
        yield from self._heard
        self._table.ready()
        entry = self._table.entry("builds")
        yield from () if entry is None else parse_history_row(entry.value)

    def begin(self) -> None:
        """Within a transaction, when the node has started: notes a build that is new here."""
        transaction, spec = CURRENT.get(), self._app.spec
        before = transaction.read(self._table, "build")
        build, handlers = build_of(spec), sorted(_handlers(spec))
        known = {} if before is None else json.loads(before.value)
        if known.get("id") == build:
            return
        what = f"build {build}"
        if known:
            what += f" replaced {known['id']}{_difference(known['handlers'], handlers)}"
        entry = transaction.read(self._table, "builds")
        kept = [] if entry is None else entry.value.splitlines(keepends=True)[1 - _KEPT :]
        lines = "".join([*kept, f"{self._app.engine.clock()}\t{what}\n"])
        transaction.write(self._table, "builds", TableEntry(lines))
        now = {"id": build, "handlers": handlers}
        transaction.write(self._table, "build", TableEntry(json.dumps(now)))


def _describe_view(view: re.Match[str]) -> str:
    node, count, leads = view.groups()
    here = "1 node is here" if count == "1" else f"{count} nodes are here"
    return f"{here}; {node} {'leads' if leads == 'yes' else 'does not lead'}"


def build_of(spec: ProgramSpec) -> str:
    """A short name for exactly this program: that of its certificate, or of its sources."""
    try:
        if spec.folder is not None:
            return str(json.loads((spec.folder / CERTIFICATE).read_bytes())["seal"])[:_ID]
    except (OSError, ValueError, KeyError):
        pass
    text = json.dumps(dict(spec.source_map.sources), sort_keys=True)
    return sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:_ID]


def _handlers(spec: ProgramSpec) -> list[str]:
    return [f"{cell.soma_path}.{name}" for cell in spec.live for name in cell.soma_handlers]


def _difference(before: list[str], now: list[str]) -> str:
    """Handlers that came and went."""
    more = [f"+ {name}" for name in now if name not in before]
    less = [f"- {name}" for name in before if name not in now]
    return f" ({', '.join([*more, *less][:6])})" if more or less else ""
