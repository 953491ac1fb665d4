"""The limits of a search. This module is quick to import."""

from dataclasses import dataclass, field

from .progress import ExplorationMonitor

STATES_MAX = 1_000_000
"""Each state takes about 2 KB."""


@dataclass(eq=False, repr=False)
class SearchBudget:
    """The limits of a search: nominal seconds (see `WorkMeter`), states and depth.

    With no undecided property, the search looks for failing calls for at most `query_share`
    seconds, and stops after `quiet` calls that find nothing new. One that `is_deep` gets the full
    time instead. One that `is_short` gets a part of the time, however large the program is.
    """

    seconds: float = 2.0
    query_share: float = 0.1
    quiet: int = 200
    states: int = STATES_MAX
    depth: int = 1_000
    monitor: ExplorationMonitor = field(default_factory=ExplorationMonitor)
    is_deep: bool = False
    is_short: bool = False

    @property
    def for_minimizing(self) -> float:
        """The nominal seconds after which a counterexample is reported as it is."""
        return 0.2 if self.is_short else 1.0
