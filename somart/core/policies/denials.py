"""Explains hidden rows and rejected writes to the log and to `soma test`, never to a client."""

import sys
import time
from collections import Counter, deque
from collections.abc import Callable, Hashable

from ..base import limits
from ..base.log_escaping import printable
from ..txn.transaction import CURRENT, notes_of

FAULT, REJECTED, HIDDEN = range(3)
"""The levels of explanations, from the rarest to the most frequent."""


class DenialLog:
    """Passes explanations up to a `level` to `write`. By default, faults go to standard error."""

    def __init__(self) -> None:
        self._write: Callable[[str], object] = lambda line: sys.stderr.write(f"{line}\n")
        self._level = FAULT
        self.is_recording = False
        self._second = 0
        self._written: Counter[Hashable] = Counter()

    def send_to(self, write: Callable[[str], object], verbose: bool) -> None:
        """Log faults and rejected writes, and with `verbose` also hidden rows."""
        self._write, self._level = write, HIDDEN if verbose else REJECTED

    def record(self) -> deque[str]:
        """Return a queue that holds the latest explanations from now on."""
        lines: deque[str] = deque(maxlen=limits.POLICY_LOG_LINES)
        self._write, self._level, self.is_recording = lines.append, HIDDEN, True
        return lines

    def includes(self, level: int) -> bool:
        return level <= self._level

    def explain(self, level: int, subject: Hashable, describe: Callable[[], str]) -> None:
        """Write one line, unless the transaction has written one for this subject and level."""
        transaction, topic = CURRENT.get(), (subject, level)
        if not self.includes(level) or transaction.trial or topic in notes_of(transaction, self):
            return
        notes_of(transaction, self)[topic] = True
        if (second := int(time.monotonic())) != self._second:
            self._second, self._written = second, Counter()
        self._written[topic] += not self.is_recording
        if self._written[topic] <= limits.POLICY_LOG_LINES:
            handler = f"{transaction.cause.handler}: " if transaction.cause else ""
            prefix = "warning: " if level == FAULT else ""
            self._write(printable(prefix + handler + describe()))
