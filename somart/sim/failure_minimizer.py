"""Shrinks a failing run by delta debugging over its faults and calls.

The algorithm is ddmin (Zeller and Hildebrandt, 2002, Simplifying and Isolating Failure-Inducing
Input).
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from .simulation import SimulationResult, SimulationSettings

Run = Callable[[SimulationSettings], SimulationResult]


def ddmin(items: Sequence[int], fails: Callable[[Sequence[int]], bool]) -> list[int]:
    """Return a failing subset of `items` from which no single item can be removed.

    The result may not be minimal if `fails` gives up and returns False, as it may do when its
    budget runs out.
    """
    retained, parts = list(items), 2
    if retained and fails([]):
        return []
    while len(retained) >= 2:
        size = -(-len(retained) // parts)
        chunks = [retained[start : start + size] for start in range(0, len(retained), size)]
        for number, chunk in enumerate(chunks):
            rest = [*other for other in chunks[:number] + chunks[number + 1 :]]
            if fails(chunk):
                retained, parts = chunk, 2
                break
            if len(chunks) > 2 and fails(rest):
                retained, parts = rest, max(parts - 1, 2)
                break
        else:
            if parts >= len(retained):
                break
            parts = min(2 * parts, len(retained))
    return retained


class Minimiser:
    """Reruns a failing simulation with fewer faults and calls, at most `budget` times."""

    def __init__(self, run: Run, failed: SimulationResult, budget: int = 60) -> None:
        self.best = failed
        self.runs = 0
        self._run = run
        self._budget = budget
        self._kind = failed.failures[0].kind

    def minimise(self) -> SimulationResult:
        """Return the smallest failing run found."""
        first = self.best
        calls = first.settings.only_calls
        if calls is None:
            calls = frozenset(range(first.settings.calls))
        self._fails(replace(first.settings, only_calls=calls))
        self._shrink_faults()
        self._shrink_calls()
        self._shrink_faults()
        return self.best

    def _fails(self, settings: SimulationSettings) -> bool:
        if self.runs >= self._budget:
            return False
        self.runs += 1
        outcome = self._run(settings)
        if self._kind not in {failure.kind for failure in outcome.failures}:
            return False  # passed, or failed for another reason
        self.best = outcome
        return True

    def _shrink_faults(self) -> None:
        numbers = [fault.number for fault in self.best.faults]

        def fails(retained: Sequence[int]) -> bool:
            return self._fails(replace(self.best.settings, only_faults=frozenset(retained)))

        ddmin(numbers, fails)

    def _shrink_calls(self) -> None:
        calls = self.best.settings.only_calls or frozenset()

        def fails(retained: Sequence[int]) -> bool:
            return self._fails(replace(self.best.settings, only_calls=frozenset(retained)))

        ddmin(sorted(calls), fails)


# --- The `--only` option --------------------------------------------------------------------------


def format_only_option(settings: SimulationSettings) -> str:
    """Return the `--only` value for `settings`, such as `f0,f3,c5-9`; empty selects all."""
    words = [
        *_ranges("f", settings.only_faults),
        *_ranges("c", settings.only_calls),
    ]
    return ",".join(words)


def _ranges(letter: str, numbers: frozenset[int] | None) -> list[str]:
    if numbers is None:
        return []
    if not numbers:
        return [f"{letter}-"]
    words, ordered = [], sorted(numbers)
    first = last = ordered[0]
    for number in [*ordered[1:], -1]:
        if number != last + 1:
            words.append(f"{letter}{first}" if first == last else f"{letter}{first}-{last}")
            first = number
        last = number
    return words


def with_only(settings: SimulationSettings, text: str) -> SimulationSettings:
    """Return `settings` restricted by an `--only` value. Raises ValueError if it is malformed."""
    picks: dict[str, set[int]] = {}
    for word in filter(None, text.split(",")):
        letter, span = word[0], word[1:]
        if letter not in "fc":
            raise ValueError(f"'{word}' is neither a fault (f3) nor a call (c7, c7-9)")
        chosen = picks.setdefault(letter, set())
        if span == "-":  # selects none
            continue
        first, _, last = span.partition("-")
        if not first.isdigit() or not (last or first).isdigit():
            raise ValueError(f"'{word}' is neither a fault (f3) nor a call (c7, c7-9)")
        chosen.update(range(int(first), int(last or first) + 1))
    faults, calls = picks.get("f"), picks.get("c")
    return replace(
        settings,
        only_faults=None if faults is None else frozenset(faults),
        only_calls=None if calls is None else frozenset(calls),
    )
