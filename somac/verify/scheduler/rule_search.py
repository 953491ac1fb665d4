"""The search for counterexamples to data properties, on a second core beside their proofs."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from decimal import Decimal
from functools import cached_property

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ...manifest import Manifest
from ..prover.goals.bounded_search import committing_calls
from ..prover.goals.program_proofs import ProgramProofs
from ..prover.results import Obstacle, Proof, SeenState
from ..search import ExplorationResult, PriorResults, SearchBudget
from ..search.explorer import ProgramExplorer
from ..search.model.findings import TracedFinding
from ..search.model.input_values import NUMBERS
from ..search.searches.results import Candidates, Handlers, Lead

_NUMBER = re.compile(r"(?<![\w.])-?\d+(?:\.\d+)?")


class RuleSearch:
    """The stages of one search, in their order. Only plain data enters and leaves them."""

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        budget: SearchBudget,
        on_violation: Callable[[str], None],
        skipped: Collection[str] = (),
    ) -> None:
        self._skipped = skipped
        self._program, self._manifest, self._budget = program, manifest, budget
        self._on_violation = on_violation
        rules = (*sections(cell, n.DataRule) for cell in program.all_cells)
        self._enforced = {rule.name for rule in rules if rule.enforced}
        self._pause = ExitStack()

    @cached_property
    def _explorer(self) -> ProgramExplorer:
        return ProgramExplorer(self._program, self._manifest)

    @contextmanager
    def _running(self) -> Iterator[ProgramExplorer]:
        """On one core the prover runs between the stages, and its time is not the search's."""
        self._pause.close()
        yield self._explorer
        self._pause.enter_context(self._explorer.world.meter.paused())

    def first_rounds(self) -> set[str]:
        """Search briefly for all properties, and return the violated ones."""
        with self._running() as explorer:
            return explorer.search_before_proofs(self._budget, self._on_violation, self._skipped)

    def rejecting_rules(self) -> set[str]:
        return self._explorer.world.rejecting_rules.copy()

    def states(self) -> list[SeenState]:
        """Return some of the states that the rounds so far have reached."""
        with self._running() as explorer:
            return explorer.seen_states()

    def further_rounds(self, proved: Collection[str]) -> None:
        """Go on for the properties without a proof."""
        with self._running() as explorer:
            explorer.search_before_lemmas(self._budget, {*proved, *self._skipped})

    def last_rounds(self, known: PriorResults, unproved: Collection[str]) -> ExplorationResult:
        """Search for what is not `known`, and return all findings."""
        prior = replace(
            known,
            proved={*known.proved, *self._skipped},
            solve=lambda names, idle: self._candidates(set(unproved).intersection(names), idle),
            on_violation=self._on_violation,
        )
        with self._running() as explorer:
            result = explorer.findings(self._budget, prior)
        explorer.close()
        return replace(result, findings=tuple(map(_with_plain_trace, result.findings)))

    def _candidates(self, unproved: set[str], idle: Handlers) -> Candidates:
        """Return the calls that the solver proposes for open properties and for idle handlers."""
        names = unproved - self._enforced  # It proposes requests, which may rely on those.
        if not names:
            return []
        prover = ProgramProofs(self._program, self._manifest, None)
        examples = list(committing_calls(prover.model, idle)) if idle else []
        candidates = prover.candidates(names)
        return [*candidates, ("", examples)] if examples else candidates


def prior_results(proofs: Mapping[str, Proof]) -> PriorResults:
    """Return what the prover's results mean for the search."""
    obstacles = {name: proof.obstacle for name, proof in proofs.items() if proof.obstacle}
    return PriorResults(
        proved=[name for name in proofs if name not in obstacles],
        proved_alone=[name for name, x in obstacles.items() if x.kind == "consistency"],
        leads=[(name, _lead(obstacle)) for name, obstacle in obstacles.items()],
    )


def _lead(obstacle: Obstacle) -> Lead:
    """Return what a failed induction suggests to the search, which tries small numbers anyway."""
    if obstacle.example is None:
        # The numbers of any other model depend on the cache, and a verdict must not.
        return Lead(obstacle.handler)
    words: Sequence[str] = _NUMBER.findall(" ".join((obstacle.step, *obstacle.state)))
    numbers = dict.fromkeys(Decimal(word) if "." in word else int(word) for word in words)
    return Lead(obstacle.handler, tuple(number for number in numbers if number not in NUMBERS))


def _with_plain_trace(finding: TracedFinding) -> TracedFinding:
    """Return a finding whose trace no longer refers to the running program."""
    trace = (replace(step, args=step.sent, to_wire=None) for step in finding.trace)
    return replace(finding, trace=tuple(trace))
