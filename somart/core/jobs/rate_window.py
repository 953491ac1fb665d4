"""The recent starts of the jobs under one rate limit. It performs no I/O."""

from collections.abc import Iterable, Sequence

from ..base import limits


class RateWindow:
    """The starts within the last `per` ms, oldest first, as pairs of a time and a count.

    Beyond `limits.RATE_BUCKETS` pairs, starts are counted as later than they were. That can delay a
    job a little, but never exceeds the rate.
    """

    __slots__ = ("per", "starts")

    def __init__(self, per: int = 0, starts: Iterable[Sequence[int]] = ()) -> None:
        self.per = per
        self.starts = [list(pair) for pair in starts]

    def advance(self, now: int) -> None:
        """Drop the starts that have left the window. Those in the future count as `now`."""
        self.starts = [[min(at, now), count] for at, count in self.starts if at > now - self.per]

    def free_at(self, rate: int, per: int, now: int) -> int:
        """Return when the next job may start if at most `rate` do so within `per` ms."""
        self.per = max(self.per, per)  # several handlers may share a concurrency key
        self.advance(now)
        if rate:
            for at, count in reversed(self.starts):
                rate -= count
                if rate <= 0:
                    return max(now, at + per)
        return now

    def add(self, now: int) -> None:
        """Count a start."""
        starts = self.starts
        if starts and starts[-1][0] == now:
            starts[-1][1] += 1
            return
        starts.append([now, 1])
        if len(starts) > limits.RATE_BUCKETS:
            first = min(range(len(starts) - 2), key=lambda at: starts[at][1] + starts[at + 1][1])
            merged = starts.pop(first)
            starts[first][1] += merged[1]

    def remove_last(self) -> None:
        """Undo `add`, for a job that has not started after all."""
        if self.starts:
            self.starts[-1][1] -= 1
            if not self.starts[-1][1]:
                self.starts.pop()
