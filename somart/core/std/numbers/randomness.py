"""Random number builtins. Programs cannot seed the generator."""

import random as _random
lazy from uuid import uuid4

from ...base.system import after_fork
from ...errors import type_error
from ...txn.preempt import paced
from ...txn.transaction import CURRENT
from ...txn.value_sources import observe
from ...values.number_coercion import as_int
from ...values.value_types import Value

generator = _random.Random()
"""The generator behind `random`. Tests of the runtime may replace its state."""
after_fork(generator.seed)  # workers must not draw the same numbers
_FOR_REHEARSALS = _random.Random(0)


def random(*args: Value) -> Value:
    """Return a Float in [0, 1) with six decimals, or given bounds an Int in 0…n-1 or a…b-1."""
    if not args:
        return unit()
    bounds = [as_int(bound, "random") for bound in args[:2]]
    low, high = bounds if len(bounds) == 2 else (0, bounds[0])
    if low >= high:
        return low
    return int(observe("random", lambda: _generator().randrange(low, high)))


def shuffle(items: Value, *_: Value) -> list[Value]:
    """Return the items in a random order. Replays and the verifier see each draw as `random`."""
    if type(items) is not list:
        raise type_error("shuffle expects a List")
    shuffled = list(items)
    for last in paced(range(len(shuffled) - 1, 0, -1)):
        chosen = random(last + 1)
        shuffled[last], shuffled[chosen] = shuffled[chosen], shuffled[last]
    return shuffled


def unit() -> float:
    """Return a random Float in [0, 1) with six decimals."""
    return float(observe("random", _millionths))


def uuid(*_: Value) -> str:
    """Return a random (version 4) UUID."""
    return str(observe("uuid", lambda: str(uuid4())))


def _generator() -> _random.Random:
    transaction = CURRENT.get(None)
    return _FOR_REHEARSALS if transaction is not None and transaction.is_rehearsal else generator


def _millionths() -> float:
    return _generator().randrange(1_000_000) / 1_000_000
