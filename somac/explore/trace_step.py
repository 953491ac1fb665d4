"""One step of a trace, and its textual form."""

from __future__ import annotations

import json
import re

from ..frontend.lazy_dataclass import Frozen

RESTART = "the program is restarted"
_CALL = re.compile(r"(?P<name>[^(]+)\((?P<args>.*)\)(?: as (?P<user>\w+))?[^()]*", re.DOTALL)


class TraceEvent(Frozen):
    """A handler call, with Python values as arguments, or an internal event of the program.

    For an internal event `handler` is empty and `told` describes it. `wait` is the time that
    passes, in milliseconds. `node` is the replica, if there are several, and `user` the
    authenticated caller. `bad` means that external requests fail. `stopped` is the number of
    transactions after which a handler with an `each` is interrupted, or 0 if it completes.
    """

    told: str = ""
    cell: str = ""
    handler: str = ""
    args: tuple[object, ...] = ()
    wait: int = 0
    node: str = ""
    user: str = ""
    bad: bool = False
    stopped: int = 0

    @property
    def is_fault(self) -> bool:
        """Whether the step is an injected fault: a restart or an interrupted handler."""
        return bool(self.stopped) or self.told == RESTART

    @property
    def remarks(self) -> tuple[str, ...]:
        """Phrases that say what the environment must do in this step, such as its responses."""
        return ("and what it asks outside fails",) if self.bad else ()

    @property
    def short(self) -> str:
        """The short form of the step, such as `charge("a", 1)`."""
        if not self.handler:
            return self.told
        return f"{self.handler}({', '.join(json.dumps(arg, default=str) for arg in self.args)})"

    @property
    def title(self) -> str:
        """A string that identifies the step among all steps enabled in the same state."""
        cell = f"{self.cell}." if self.cell else ""
        user = f" as {self.user}" if self.user else ""
        node = f" on {self.node}" if self.node and not self.told.startswith(self.node) else ""
        stopped = f", up to transaction {self.stopped}" if self.stopped else ""
        return f"{cell}{self.short}{user}{node}{stopped}{', without answers' if self.bad else ''}"


def parse_call(title: str) -> TraceEvent | None:
    """Parse a step's title as a handler call. Return None if it is not one."""
    found = _CALL.fullmatch(title)
    if found is None:
        return None
    cell, _, handler = found["name"].rpartition(".")
    try:
        args = json.loads(f"[{found['args']}]")
    except ValueError:
        return None
    return TraceEvent("", cell, handler, tuple(args), user=found["user"] or "")
