"""How often a stored call is tried, how many run at once, and who hears of it: what compiler and
runtime both know."""

from __future__ import annotations

from typing import NamedTuple

DONE, FAILED = "_done", "_failed"
"""What the names of the handlers end in that are told of an answer, and of the last error."""


class RetryPolicy(NamedTuple):
    """How often a call is tried (0: for ever), with which pauses, and how long one try outside may
    take (ms).

    Of the calls that are counted together no more than `at_once` run at a time, and no more than
    `rate` begin within `per` ms; 0: any number. Those of a higher `priority` come first.
    """

    tries: int = 20
    shortest: int = 1_000
    longest: int = 600_000
    timeout: int = 30_000
    at_once: int = 0
    rate: int = 0
    per: int = 0
    priority: int = 0

    @property
    def counted(self) -> bool:
        """Whether there is a limit to how many run or begin."""
        return bool(self.at_once or self.rate)

    def pause(self, failed: int, draw: float) -> int:
        """Milliseconds until the next try after so many failed ones: twice as long each time, cut
        by half at most. `draw` lies between 0 and 1: who failed together comes back apart."""
        whole = min(self.longest, self.shortest << min(failed - 1, 40))
        return round(whole * (1 - draw / 2))


DEFAULT = RetryPolicy()
"""The pauses add up to some two hours."""
