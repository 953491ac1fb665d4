"""A cache of model checking results.

The behavior of replicas depends on a machine's graph and properties, not on names, handlers or
source locations. Results are keyed by exactly that, and traces are stored as sequences of choices
(`state_space.Way`). Twenty cells of the same shape are explored once, and editing a handler does
not repeat the exploration.

A persisted cache is valid for only one version of the compiler and the runtime, whose rules the
models use. `somac.cli` enforces this.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

from .ctl import Formula
from .kripke import Kripke


class ModelCache:
    """Model checking results as JSON data, keyed by their inputs.

    `more` supplies precomputed results and is called on the first miss. `changed` is set once a
    model has been explored. `write` makes results outlast the process. The `savers` store the
    results of unfinished work.
    """

    def __init__(
        self,
        results: dict[str, Any] | None = None,
        more: Callable[[], dict[str, Any]] | None = None,
        write: Callable[[dict[str, Any]], None] | None = None,
    ) -> None:
        self._write = write
        self.results = {} if results is None else results
        self.more = more
        self.changed = False
        self.savers: list[Callable[[], None]] = []
        self._given: dict[str, Any] = {}

    @property
    def own(self) -> dict[str, Any]:
        """The results that did not come from `more`; only these need to be saved."""
        return {key: compute for key, compute in self.results.items() if key not in self._given}

    def store(self, key: str, result: Any) -> None:
        """Add or replace a result. It becomes the newest, which a full cache drops last."""
        self.results.pop(key, None)
        self.results[key], self.changed = result, True

    def flush(self) -> None:
        """Write the new results now, so that an interruption does not lose them."""
        if self.changed and self._write is not None:
            self._write(self.own)
            self.changed = False

    def save_unfinished(self) -> None:
        """Write all that is known, when the user has interrupted the work."""
        for save in self.savers:
            save()
        self.flush()

    def recall(self, cache_key: Sequence[Any], compute: Callable[[], Any]) -> Any:
        """Return the cached result for `cache_key`, calling `compute` on a miss."""
        key = json.dumps(cache_key, separators=(",", ":"))
        if key not in self.results and self.more is not None:
            self._given, self.more = self.more(), None
            self.results = {**self._given, **self.results}
        if key not in self.results:
            self.store(key, compute())
        return self.results[key]


def shape(graph: Kripke) -> list[Any]:
    """Return a graph's structure without its state names."""
    return [[list(targets) for targets in graph.successors], graph.initial, list(graph.ends)]


def anonymize_formula(formula: Formula, graph: Kripke) -> list[Any]:
    """Return a formula with its state names replaced by state numbers."""
    if formula.op == "atom":
        return ["atom", *graph.named(formula.name)]
    return [formula.op, *(anonymize_formula(part, graph) for part in formula.args)]
