"""The clocks of a simulated machine, which can drift, be skewed and jump."""

from __future__ import annotations

from .virtual_time import EPOCH_MS, SimulatedWorld

_PER_MILLION = 1_000_000


class NodeClock:
    """An implementation of `wire.clocks.Clock` in virtual time.

    `skew` is the wall clock's initial error in ms. `drift` is how fast both clocks gain, in parts
    per million (up to about ±100 for quartz; tests use more).
    """

    def __init__(self, world: SimulatedWorld, skew: int = 0, drift: int = 0) -> None:
        self._world = world
        self._skew = skew
        self._drift = drift
        self._since = 0  # the virtual time of the last rate change
        self._elapsed = 0  # the monotonic clock's reading at that time

    def monotonic(self) -> int:
        passed = self._world.now - self._since
        if self._drift:
            passed += passed * self._drift // _PER_MILLION
        return self._elapsed + passed

    def wall(self) -> int:
        return EPOCH_MS + self.monotonic() + self._skew

    def jump(self, by: int) -> None:
        """Step the wall clock by `by` ms, which may be negative."""
        self._skew += by

    def set_drift(self, drift: int) -> None:
        """Change the rate of both clocks without making them jump."""
        self._elapsed, self._since = self.monotonic(), self._world.now
        self._drift = drift
