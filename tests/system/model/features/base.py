"""The interface between a feature, the program generator and the history checker."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

KEYS = ("a", "b", "c", "d", "e", "f")
"""The values of `k`."""
OVERDUE_MS = 10_000
"""Background work must not be later than this at the end of a run, after all faults have ended."""


class Mismatch(Exception):
    """The system did something that the model does not allow."""


class Rejected(Exception):
    """The modelled operation raises a Soma error. It must not have changed the model."""


def expect(condition, message):
    if not condition:
        raise Mismatch(message)


class Arguments(NamedTuple):
    """The variables of a transaction: call number, key, a small positive Int, and `now_ms()`."""

    n: int
    k: str
    v: int
    now: int


@dataclass(frozen=True)
class Operation:
    """Soma statements over `n`, `k` and `v`, and the method that models them."""

    source: str
    model: Callable
    writes: bool = False
    may_fail: bool = False
    """Whether it can raise a Soma error. It then runs in a `try`."""
    stable: bool = False
    """Whether its result is the same in every state, so that a stale replica must give it too."""


def operation(source, **options):
    """Declare a method as the model of `source`. It takes `Arguments` and returns the value."""
    return lambda model: Operation(source, model, **options)


class Feature:
    """A part of a program, and its state in the sequential model.

    In all source fragments, `$` stands for `name`. Every feature has an operation `contents` that
    returns its whole state.
    """

    background = False
    """Whether it needs the node to run jobs and timers."""
    local = False
    """Whether each node has its own state."""
    commutes = False
    """Whether its state is independent of the order of writes, as eventual replication needs."""
    causal = False
    """Whether it needs at least causal consistency."""
    strong = False
    """Whether the checker rejects it in a cell with weaker consistency."""
    reads_clock = False
    """Whether results depend on the exact time, so that its transactions must not sleep."""
    handlers = ()
    """The public handlers with parameters `n`, `k` and `v` that `declarations` defines."""
    limits = frozendict()
    """The limits that are lowered, so that its few rows take the paths of many."""
    inspected_tables = ()
    """The tables whose values `check_end` receives, as (slot, suffix of the table's name)."""

    def __init__(self, name, rng, backend):
        self.name = name

    def declarations(self, event):
        """Return the sections of the cell: memory, state machines, job handlers and so on.

        `event(name, n, k, v)` returns a call that runs random operations and records them. The
        checker then passes the values of the three expressions to the method `on_<name>`.
        """
        return ""

    def timer_blocks(self, event):
        """Return the `every` blocks. An upgrade changes their order."""
        return []

    def other_cells(self):
        return ""

    def broken_rule(self):
        """Return the name of a rule that a transaction ending in this state violates, or ""."""
        return ""

    def check_end(self, now, tables):
        """Raise Mismatch if work is overdue, or the values in `inspected_tables` are wrong."""

    def operations(self):
        found = vars(type(self)).items()
        return {name: one for name, one in found if isinstance(one, Operation)}
