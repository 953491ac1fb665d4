"""One step of a way through a program, as it is told."""

from __future__ import annotations

import json
import re

from ..frontend.lazy_dataclass import Frozen

RESTART = "the program is restarted"
_CALL = re.compile(r"(?P<name>[^(]+)\((?P<args>.*)\)(?: as (?P<user>\w+))?[^()]*", re.DOTALL)


class TraceEvent(Frozen):
    """A call of a handler, with its arguments as values of Python, or what the program does by
    itself: then `handler` is empty, and `told` says what it is.

    `wait` is the time that passes, in ms. `node` is the replica that it happens on, if there are
    several, `user` who is signed in. `bad`: what the program asks outside of itself fails.
    `stopped` is the number of transactions that were run of a handler with an `each`; 0: all.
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
        """Whether it is none of what a program does in its ordinary course."""
        return bool(self.stopped) or self.told == RESTART

    @property
    def short(self) -> str:
        """`charge("a", 1)`"""
        if not self.handler:
            return self.told
        return f"{self.handler}({', '.join(json.dumps(arg, default=str) for arg in self.args)})"

    @property
    def title(self) -> str:
        """What tells it from all others that can happen at the same time."""
        cell = f"{self.cell}." if self.cell else ""
        user = f" as {self.user}" if self.user else ""
        node = f" on {self.node}" if self.node and not self.told.startswith(self.node) else ""
        stopped = f", up to transaction {self.stopped}" if self.stopped else ""
        return f"{cell}{self.short}{user}{node}{stopped}{', without answers' if self.bad else ''}"


def parse_call(title: str) -> TraceEvent | None:
    """The call of a handler that a title speaks of, if it does."""
    found = _CALL.fullmatch(title)
    if found is None:
        return None
    cell, _, handler = found["name"].rpartition(".")
    try:
        args = json.loads(f"[{found['args']}]")
    except ValueError:
        return None
    return TraceEvent("", cell, handler, tuple(args), user=found["user"] or "")
