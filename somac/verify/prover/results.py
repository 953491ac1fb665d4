"""The results of the prover. This module does not import z3."""

from collections.abc import Collection, Mapping, Sequence
from typing import Literal, NamedTuple, Protocol

from somart.core.base.lazy_dataclass import Frozen

from ...frontend.source import Span
from ..model_checker.results.findings import PropertyKind

SeenState = Mapping[tuple[str, str], Mapping[str, object]]
"""A state that the program has reached: the rows by key, by cell and slot or state machine."""


class ConcurrentSearch(Protocol):
    """The search for counterexamples, which runs beside the proofs."""

    def violated(self) -> Collection[str]:
        """Wait for its first rounds, and return the properties that they have violated."""

    def rejecting(self) -> Collection[str]:
        """Wait for its first rounds, and return the enforced rules that have rejected a call."""

    def states(self) -> Sequence[SeenState]:
        """Wait for its first rounds, and return some of the states that they have reached."""


class Approximation(NamedTuple):
    """A construct that the prover does not model exactly."""

    what: str
    span: Span | None


class Obstacle(Frozen):
    """The reason why a property is not proved. It never means that the property is violated.

    `kind` is "unmodelled" for a construct that the prover does not translate, "limit" for a
    resource limit, "consistency" if it is proved for one node but not for concurrent writers, and
    "induction" if a step breaks the property from some state, which may be unreachable. `message`
    is a complete clause. For "induction", `span` is the write in `handler`. Nobody then knows
    whether the handler or the prover is at fault, and the `note` says what the prover approximates.
    """

    kind: Literal["unmodelled", "limit", "consistency", "induction"]
    message: str
    span: Span | None = None
    handler: str = ""
    is_cut_short: bool = False  # whether a larger budget would allow further attempts
    note: Approximation | None = None
    is_over_budget: bool = False  # whether the budget of the whole run has ended its attempts

    def __reduce__(self) -> tuple[object, ...]:  # for the results of worker processes
        return Obstacle, tuple(getattr(self, name) for name in Obstacle.positional)


class Proof(Frozen):
    """The outcome of the attempt to prove one data property for all data and any number of calls.

    `kind` is "rule", "together", "at_most_one" or "once". `lemmas` are the inferred invariants and
    `rules` the names of the other properties that the proof uses.

    `confluent` is True if the property is proved to survive concurrent writers under `causal` and
    `eventual` consistency, False if that proof failed, and None if it was not attempted, as in a
    program without a `scale` section. `proved` already takes the declared level into account.
    """

    kind: PropertyKind
    name: str
    obstacle: Obstacle | None = None
    lemmas: tuple[str, ...] = ()
    rules: tuple[str, ...] = ()
    assumptions: tuple[str, ...] = ()
    confluent: bool | None = None
    facts: str = ""  # what it assumes about stored data; see `stored_facts.py`
    vacuous: str = ""  # why a proved rule says nothing

    @property
    def proved(self) -> bool:
        return self.obstacle is None

    @property
    def is_cut_short(self) -> bool:
        return self.obstacle is not None and self.obstacle.is_cut_short

    @property
    def is_over_budget(self) -> bool:
        return self.obstacle is not None and self.obstacle.is_over_budget
