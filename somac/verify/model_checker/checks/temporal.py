"""Checking of one machine's temporal properties, with counterexamples and witnesses."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property

from ....frontend.diagnostics import Diagnostic, Severity
from ..logic.ctl import UNARY, Formula, any_of
from ..logic.fairness import FairnessConstraint
from ..logic.kripke import Kripke, members
from ..logic.model_checker import CtlChecker, vacuous
from ..logic.witness_paths import Trace, TraceFinder, format_trace
from ..machines.handler_graph import EffectiveMachine
from ..machines.machine_owner import MachineOwner
from ..machines.properties import MachineProperties, StatePair, TemporalProperty
from ..machines.report_format import format_states
from ..machines.trace_steps import StepResolver, TraceStep
from ..machines.unmodeled_transitions import Interference
from ..machines.waiting_states import LIVENESS, clients_remark, leaving_code, waiting_states
from ..results.report import PropertyVerdict
from .graph_checks import stuck_message

ON_ALL_PATHS = "all paths eventually satisfy the predicate"


def constraints(graph: Kripke, fair: tuple[tuple[StatePair, ...], ...]) -> list[FairnessConstraint]:
    """Return the fairness constraints over the graph's edges, including `* -> x` self-loops.

    A constraint whose transitions no handler takes is dropped.
    """
    found = []
    names = graph.names
    for transitions in fair:
        edges = frozenset(
            (source, target)
            for source, targets in enumerate(graph.successors)
            for target in targets
            if not {(names[source], names[target]), ("*", names[target])}.isdisjoint(transitions)
        )
        if edges:
            found.append(FairnessConstraint(edges))
    return found


class TemporalChecker:
    """Checker of the temporal properties of one machine."""

    def __init__(
        self,
        effective: EffectiveMachine,
        props: MachineProperties,
        driver: MachineOwner,
        caveats: Interference,
    ) -> None:
        self.effective = effective
        self.fsm = effective.checked
        self.graph = effective.graph
        self.props = props
        self.driver = driver
        self.caveats = caveats
        self.checker = CtlChecker(self.graph, constraints(self.graph, props.fair))
        self.explainer = TraceFinder(self.checker)
        self.diagnostics: list[Diagnostic] = []

    def verdicts(self) -> Iterator[PropertyVerdict]:
        """Yield the verdict on `deadlock_free`, then the others in the manifest's key order."""
        demanded = TemporalProperty("deadlock_free") if self.props.deadlock_free else None
        yield self.deadlock_free().on(demanded)
        decide = {
            "eventually": self.eventually,
            "never": self.never,
            "always": self.always,
            "after_eventually": self.after,
            "after_never": self.after,
            "ctl": self.formula,
        }
        for prop in self.props.properties:
            verdict = decide[prop.kind](prop)
            caveat = self.caveats.of(prop, self.checker) if verdict.passed else ""
            if verdict.passed and prop.kind in LIVENESS:
                routes = leaving_code(self.effective, waiting_states(self.effective, prop))
                verdict = replace(verdict, remarks=clients_remark(self.effective, routes))
            yield verdict.on(prop, caveat)

    def deadlock_free(self) -> PropertyVerdict:
        stuck = self.effective.stuck_states
        if not stuck:
            return PropertyVerdict("deadlock_free", True, "no deadlocks in any reachable state")
        if self.props.final is None and not self.props.deadlock_free:
            return PropertyVerdict("deadlock_free", True, stuck_message(stuck), inconclusive=True)
        trace = self.path_to(stuck[0])
        return self.refuted("deadlock_free", f"deadlock states: {format_states(stuck)}", trace)

    def eventually(self, prop: TemporalProperty) -> PropertyVerdict:
        text = f"eventually({_among(prop)})"
        goals = any_of(prop.names)
        if self.checker.holds(Formula("AF", (goals,))):
            return PropertyVerdict(text, True, ON_ALL_PATHS)
        trace = self.explainer.avoid(self.checker.states(goals), self.graph.initial)
        return self.refuted(text, "exists a path that never satisfies the predicate", trace)

    def never(self, prop: TemporalProperty) -> PropertyVerdict:
        (name,) = prop.names
        text = f"never(state == '{name}')"
        if not self.reached(name):
            return PropertyVerdict(text, True, "never reached in any execution")
        return self.refuted(text, f"violated: state '{name}' is reachable", self.path_to(name))

    def always(self, prop: TemporalProperty) -> PropertyVerdict:
        (name,) = prop.names
        text = f"always(state == '{name}')"
        names = self.graph.names
        path = self.graph.shortest_path(self.graph.initial, lambda state: names[state] != name)
        if path is None:
            count = len({names[state] for state in members(self.graph.reachable)})
            return PropertyVerdict(text, True, f"holds in all {count} reachable states")
        message = f"violated in state '{names[path[-1]]}'"
        return self.refuted(text, message, Trace(tuple(path)))

    def after(self, prop: TemporalProperty) -> PropertyVerdict:
        start = prop.start
        never = prop.kind == "after_never"
        predicate = f"state != '{prop.names[0]}'" if never else _among(prop)
        text = f"after('{start}', {predicate})"
        begins = self.reached(start)
        if not begins:
            if start in self.graph.index:
                self.caveat(prop, f"state '{start}' is unreachable: '{text}' holds vacuously")
            return PropertyVerdict(text, True, f"state '{start}' is unreachable (vacuously true)")
        for state in begins:
            ending = self._reaching(state, prop) if never else self._avoiding(state, prop)
            if ending is not None:
                stem = self.graph.shortest_path(self.graph.initial, state.__eq__) or [state]
                message = f"after reaching '{start}', predicate can be avoided"
                return self.refuted(text, message, ending.after(stem))
        return PropertyVerdict(text, True, f"after '{start}', {ON_ALL_PATHS}")

    def _avoiding(self, start: int, prop: TemporalProperty) -> Trace | None:
        goals = any_of(prop.names)
        if self.checker.holds(Formula("AF", (goals,)), start):
            return None
        return self.explainer.avoid(self.checker.states(goals), start)

    def _reaching(self, start: int, prop: TemporalProperty) -> Trace | None:
        """Return a shortest path of at least one step to the forbidden state, if any."""
        goals = self.graph.named(prop.names[0])
        if start in goals and start in self.fsm.loops:
            return Trace((start, start))  # At run time `* -> x` includes `x -> x`.
        found = [
            path
            for state in self.graph.successors[start]
            if (path := self.graph.shortest_path(state, goals.__contains__)) is not None
        ]
        return Trace((start, *min(found, key=len))) if found else None

    def formula(self, prop: TemporalProperty) -> PropertyVerdict:
        formula = prop.formula
        assert formula is not None
        text = f"{prop.title}: {formula}"
        some_path = formula.op[0] == "E"
        if self.checker.holds(formula):
            empty = vacuous(self.checker, formula)
            if empty is not None:
                self.caveat(prop, f"'{prop.title}' holds vacuously: '{empty}' is unreachable")
            if not some_path:
                return PropertyVerdict(
                    text, True, "holds on all paths" if _about_paths(formula) else "holds"
                )
            trace = self.explainer.witness(formula)
            return PropertyVerdict(
                text,
                True,
                "holds on some path",
                witness=tuple(format_trace(trace, self.graph.names)),
                steps=self.steps(trace),
            )
        if some_path:
            return PropertyVerdict(text, False, "holds on no path")
        return self.refuted(text, "violated", self.explainer.counter_example(formula))

    # --- Shared helpers ---------------------------------------------------------------------------

    def reached(self, name: str) -> list[int]:
        """Return the numbers of the reachable states called `name`."""
        return [state for state in self.graph.named(name) if self.graph.reachable[state]]

    def path_to(self, name: str) -> Trace:
        goals = self.graph.named(name)
        path = self.graph.shortest_path(self.graph.initial, goals.__contains__)
        return Trace(tuple(path or ()))

    def refuted(self, text: str, message: str, trace: Trace) -> PropertyVerdict:
        return PropertyVerdict(
            text,
            False,
            message,
            counter_example=tuple(format_trace(trace, self.graph.names)),
            steps=self.steps(trace),
            loop=trace.loop,
        )

    def steps(self, trace: Trace) -> tuple[TraceStep, ...]:
        names = self.graph.names
        edges = [(names[source], names[target]) for source, target in trace.edges()]
        return self._step_resolver.of(edges)

    @cached_property
    def _step_resolver(self) -> StepResolver:
        return StepResolver(self.driver, self.fsm)

    def caveat(self, prop: TemporalProperty, message: str) -> None:
        text = f"soma.toml: {message} (state machine '{self.fsm.name}')"
        self.diagnostics.append(Diagnostic("W283", Severity.WARNING, text, prop.location))


def _among(prop: TemporalProperty) -> str:
    return f"state in {format_states(list(prop.names))}"


def _about_paths(formula: Formula) -> bool:
    return formula.op in (*UNARY, "AU")
