"""Random numbers (builtins §10). Programs cannot seed them."""

from __future__ import annotations

import random as _random

from ..txn.replay_recording import observe
from ..values.number_coercion import as_int
from ..values.value_types import Value

generator = _random.Random()
"""Where `random` draws from; tests of the runtime may replace its state."""


def random(*args: Value) -> Value:
    """A Float in [0, 1) of six decimals, an Int in 0…n-1, or an Int in a…b-1."""
    if not args:
        return unit()
    bounds = [as_int(bound, "random") for bound in args[:2]]
    low, high = bounds if len(bounds) == 2 else (0, bounds[0])
    if low >= high:
        return low
    return int(observe("random", lambda: generator.randrange(low, high)))


def unit() -> float:
    """A Float in [0, 1) of six decimals."""
    return float(observe("random", _millionths))


def uuid(*_: Value) -> str:
    """A new name that nobody else will ever draw (version 4)."""
    from uuid import uuid4  # it looks at the whole platform, and few programs need it

    return str(observe("uuid", lambda: str(uuid4())))


def _millionths() -> float:
    return generator.randrange(1_000_000) / 1_000_000
