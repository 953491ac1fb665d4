"""The search for counterexamples to data properties, on a second core beside their proofs."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cached_property

from ...frontend.program import Program
from ...manifest import Manifest
from ..prover.results import Proof, SeenState
from ..search import ExplorationResult, PriorResults, SearchBudget
from ..search.explorer import ProgramExplorer
from ..search.model.findings import TracedFinding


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
        """Search for all properties, and return the violated ones."""
        with self._running() as explorer:
            return explorer.search_before_proofs(self._budget, self._on_violation, self._skipped)

    def rejecting_rules(self) -> set[str]:
        return self._explorer.world.rejecting_rules.copy()

    def states(self) -> list[SeenState]:
        """Return some of the states that the rounds so far have reached."""
        with self._running() as explorer:
            return explorer.seen_states()

    def last_rounds(self, known: PriorResults) -> ExplorationResult:
        """Search for what is not `known`, and return all findings."""
        prior = replace(
            known,
            proved={*known.proved, *self._skipped},
            on_violation=self._on_violation,
        )
        with self._running() as explorer:
            result = explorer.findings(self._budget, prior)
        explorer.close()
        return replace(result, findings=tuple(map(_with_plain_trace, result.findings)))


def prior_results(proofs: Mapping[str, Proof]) -> PriorResults:
    """Return what the prover's results mean for the search."""
    obstacles = {name: proof.obstacle for name, proof in proofs.items() if proof.obstacle}
    return PriorResults(
        proved=[name for name in proofs if name not in obstacles],
        proved_alone=[name for name, x in obstacles.items() if x.kind == "consistency"],
        leads=[(name, obstacle.handler) for name, obstacle in obstacles.items()],
    )


def _with_plain_trace(finding: TracedFinding) -> TracedFinding:
    """Return a finding whose trace no longer refers to the running program."""
    trace = (replace(step, args=step.sent, to_wire=None) for step in finding.trace)
    return replace(finding, trace=tuple(trace))
