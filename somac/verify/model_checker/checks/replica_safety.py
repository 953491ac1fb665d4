"""Checks that each state machine of a cell with `scale` stays correct when replicated.

The systems of `replica_model` are checked with two and three replicas. A result is a proof about
the protocol model, within its bounds. A check passes only if the runtime delivers the modeled
consistency level (`somart.core.protocols.capabilities`); otherwise it is reported as not enforced.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, cast

from ..logic.model_cache import ModelCache, shape
from ..logic.state_space import SearchSummary, Trace, search, stopped_after, walk
from ..machines.machine_owner import MachineOwner
from ..machines.properties import MachineProperties, TemporalProperty
from ..machines.state_graph import MachineGraph
from ..machines.trace_steps import StepResolver
from ..replicas.cluster_model import NODES, check_membership
from ..replicas.generic_replica_model import RUNS, log_results, merge_results
from ..replicas.replica_counterexamples import ReplicaCounterexample
from ..replicas.replica_instantiation import NamedSystem, replay_named
from ..replicas.replica_model import (
    Finding,
    HistoryObserver,
    LogSystem,
    MergeSystem,
    ModelBounds,
    SafetyMonitor,
    transitions_taken,
)
from ..results.report import (
    CheckResult,
    CheckSubject,
    PropertyVerdict,
    ReplicationReport,
    advisory,
    failed,
    passed,
    warned,
)
from .distribution import NOT_ENFORCED, Delivers, ScalePlan
from .refinement import callers
from .replica_liveness import CONVERGE, check_liveness

LARGEST = 250  # Maximum states per machine. Handwritten machines have fewer than twenty.
STATES_MAX = 300_000  # The budget for all searches of one machine (about two seconds).


def check_replication(
    fsm: MachineGraph,
    props: MachineProperties,
    plan: ScalePlan,
    delivers: Delivers,
    driver: MachineOwner,
    memory: ModelCache,
) -> ReplicationReport | None:
    """Check a machine on its replicas. Return None if there is only one replica."""
    if plan.replicas <= 1:
        return None
    return _ReplicationChecker(fsm, props, plan, delivers, driver, memory).check_replicated()


def check_cluster(
    name: str, plan: ScalePlan, delivers: Delivers, memory: ModelCache
) -> ReplicationReport | None:
    """Check the cluster itself under crashes and partitions. Return None for one replica."""
    if plan.replicas <= 1:
        return None
    nodes = tuple(count for count in NODES if count <= plan.replicas)
    cache_key = ["cluster", plan.consistency, nodes]
    states, findings = memory.recall(cache_key, lambda: check_membership(plan.consistency, nodes))
    title = f"cluster '{name}' (consistency: {plan.consistency}): {states:,} states"
    checks: list[tuple[CheckResult, tuple[str, ...]]] = []
    for claim, diagram in findings:
        if diagram:
            checks.append((warned(f"does not hold: {claim}"), tuple(diagram)))
        else:
            checks.append((_claimed(claim, delivers(plan.consistency)), ()))
    title += " of the membership model"
    return ReplicationReport(name, title, tuple(checks), of_cluster=True)


def _claimed(text: str, delivered: bool) -> CheckResult:
    return passed(text) if delivered else warned(text + NOT_ENFORCED)


class _ReplicationChecker:
    def __init__(
        self,
        fsm: MachineGraph,
        props: MachineProperties,
        plan: ScalePlan,
        delivers: Delivers,
        driver: MachineOwner,
        memory: ModelCache,
    ) -> None:
        self.memory = memory
        self.fsm = fsm
        self.driver = driver
        self.plan = plan
        self.delivers = delivers
        self.watched = [w for d in props.properties if (w := _watch(fsm, d)) is not None]
        self.observer = HistoryObserver(fsm.graph, [watch for watch, _ in self.watched])
        self.histories = bool(self.watched)
        self.named = NamedSystem(self.observer)
        self.paths: dict[Finding, tuple[Callable[[], Trace[Any]], LogSystem | MergeSystem]] = {}
        self.counterexamples: list[ReplicaCounterexample] = []
        self.props = props
        self.left = STATES_MAX

    def check_replicated(self) -> ReplicationReport:
        level = self.plan.consistency
        title = f"state machine '{self.fsm.name}' on replicas (consistency: {level})"
        if len(self.fsm.names) > LARGEST:
            text = f"not checked: more than {LARGEST} states"
            return ReplicationReport(self.fsm.name, title, ((warned(text), ()),))
        found = [self.walk(run) for run in RUNS if run.replicas <= self.plan.replicas]
        title += f": {sum(e.states for e in found):,} states of the protocol model"
        duplicate_ids = list(self.duplicate_transitions())
        checks = list(self.checks())
        stopped = [explored for explored in found if not explored.complete]
        if stopped:  # The counterexamples found are valid, but nothing else is proved.
            checks = [pair for pair in checks if pair[1]]
            checks.append((warned(stopped_after(stopped[0].states)), ()))
        checks += self.liveness_checks()
        if any(check.about and check.about.kind == "lost" for check, _ in checks):
            checks.append((advisory(self.remedy(), "remedy"), ()))
        first = duplicate_ids[0][0].message if duplicate_ids else ""
        return ReplicationReport(
            self.fsm.name,
            title,
            (*duplicate_ids, *checks),
            tuple(self.counterexamples),
            headline=first,
            violations=frozenset(map(self.violation, self.paths)),
        )

    def violation(self, finding: Finding) -> tuple[str, ...]:
        """Return a finding with names in place of numbers, so that unrelated edits keep it."""
        if "watch" in finding:
            _, watched_property = self.watched[cast(int, finding[-1])]
            return (*map(str, finding[:-1]), watched_property)
        if finding[0] == "early":
            return ("early",)
        return tuple(self.fsm.names[at] if isinstance(at, int) else str(at) for at in finding)

    def walk(self, setting: ModelBounds) -> SearchSummary:
        """Check one bounded system, and keep a counterexample for each new violation.

        The result is derived from the free model. If the machine is too large for that, or the free
        log model has a violation, the system is searched directly, up to the state limit.
        """
        if self.plan.consistency == "strong":
            free = log_results(self.memory, setting, self.histories)
            count = None if free is None else self.named.logging(free)
            return self.search(setting) if count is None else SearchSummary(count, True, {})
        causal = self.plan.consistency == "causal"

        def compute() -> Any:
            free = merge_results(self.memory, setting, causal, self.histories)
            return self.named.merging(free)

        found = self.memory.recall(["named", *self.cache_key(setting)], compute)
        if found is None:
            return self.search(setting)
        states, courses = found
        system = MergeSystem(self.observer, setting, causal)
        for finding, names, path in courses:
            trace = partial(replay_named, names, path, system, self.histories)
            self.paths.setdefault(tuple(finding), (trace, system))
        return SearchSummary(states, True, {})

    def cache_key(self, setting: ModelBounds) -> list[Any]:
        """Return the cache key: everything that the replicas' behavior depends on."""
        watches = [(watch.forbidden, watch.start) for watch, _ in self.watched]
        return [self.plan.consistency, setting, shape(self.fsm.graph), watches]

    def search(self, setting: ModelBounds) -> SearchSummary:
        """Explore one bounded system directly."""
        system: LogSystem | MergeSystem
        if self.plan.consistency == "strong":
            system = LogSystem(self.observer, setting)
        else:
            system = MergeSystem(self.observer, setting, self.plan.consistency == "causal")
        model = cast(Any, system)

        def compute() -> list[Any]:
            states, complete, paths = search(
                model.initial(),
                model.steps,
                lambda state: (*model.breaks(state), *model.repeats(state)),
                self.left,
            )
            return [states, complete, list(paths.items())]

        cache_key = ["replicas", *self.cache_key(setting), self.left]
        states, complete, paths = self.memory.recall(cache_key, compute)
        self.left = max(0, self.left - states)
        for finding, path in paths:
            trace = partial(lambda path: walk(model.initial(), model.steps, path), path)
            self.paths.setdefault(tuple(finding), (trace, system))
        return SearchSummary(states, complete, {})

    def trace(self, finding: Finding) -> tuple[Trace[Any], LogSystem | MergeSystem]:
        """Return the counterexample for a violation, and the system that it belongs to."""
        trace, system = self.paths[finding]
        return trace(), system

    def called(self, edges: Sequence[tuple[int, int]]) -> Iterator[str]:
        """Yield the lines below a diagram, which name the handlers behind its transitions."""
        yield from callers(self.driver, self.fsm, edges)

    def duplicate_transitions(self) -> Iterator[tuple[CheckResult, tuple[str, ...]]]:
        """Report the transitions that two replicas can both take for one entity.

        They are in declaration order, and each handler that can run twice is named once. Only the
        first has a diagram.
        """
        twice = {finding[1:] for finding in self.paths if finding[0] == "twice"}
        edges = dict.fromkeys((edge.source, edge.target) for edge in self.fsm.edges)
        description: set[str] = set()
        for edge in (edge for edge in edges if edge in twice):
            source, target = (self.fsm.names[state] for state in edge)
            (step,) = StepResolver(self.driver, self.fsm).of([(source, target)])
            new = [name for name in step.takers or ("its side effects",) if name not in description]
            if new:
                who = " and ".join(f"`{name}`" if name in step.takers else name for name in new)
                text = f"{source} → {target} can succeed on two replicas for one entity: {who}"
                about = CheckSubject("twice", tuple(new), step.location)
                found = warned(f"{text} can run twice{step.where}", about)
                yield (found, ()) if description else self.description(("twice", *edge), found)
                description.update(new)

    def checks(self) -> Iterator[tuple[CheckResult, tuple[str, ...]]]:
        names = self.fsm.names
        lost = [finding for finding in self.paths if finding[0] == "lost"]
        if lost:
            worst = min(lost, key=self._loss_rank)
            a, b, c, d = (names[cast(int, state)] for state in worst[1:])
            text = f"acknowledged transitions can be lost: {a} → {b} to a concurrent {c} → {d}"
            loser, winner = StepResolver(self.driver, self.fsm).of([(a, b), (c, d)])
            who = [(step.takers or ("",))[0] for step in (loser, winner)]
            yield self.description(
                worst, warned(text, CheckSubject("lost", (*who, b, d), loser.location))
            )
        else:
            yield self.claim(
                "no acknowledged transition is lost", CheckSubject("no transition is lost")
            )
        backwards = [finding for finding in self.paths if finding[0] == "backwards"]
        if backwards:
            before, after = (names[cast(int, state)] for state in backwards[0][1:])
            text = f"a replica can show '{after}' after '{before}', which the state machine forbids"
            yield self.description(
                backwards[0], warned(text, CheckSubject("backwards", (before, after)))
            )
        else:
            yield self.claim("no replica shows a history that the state machine forbids")
        if ("diverged",) in self.paths:
            yield self.description(("diverged",), warned("replicas with the same writes diverge"))
        else:
            yield self.claim("replicas with the same writes have the same state")
        if self.plan.consistency == "causal":
            yield self.order()
        yield self.clients()
        for number, (_, text) in enumerate(self.watched):
            seen = ("client", "watch", number)
            if ("watch", number) in self.paths:
                broken = failed(
                    f"{text} does not survive", about=CheckSubject("covered by its verdict")
                )
                yield self.description(("watch", number), broken, text)
            elif seen in self.paths:
                about = CheckSubject("unseen", (text,))
                text = f"{text} does not hold for a client that switches replicas"
                yield self.description(seen, warned(text, about))
            else:
                yield self.claim(f"{text} holds on every replica and for every client")

    def liveness_checks(self) -> Iterator[tuple[CheckResult, tuple[str, ...]]]:
        """Check convergence and the path properties on replicas that run forever."""
        level = self.plan.consistency
        for prospect in check_liveness(self.fsm, self.props, level, self.memory):
            text = prospect.property
            about = "as observed on one replica" if text != CONVERGE else "for the merge rule"
            if prospect.reason:
                yield warned(f"{text} is not checked on replicas: {prospect.reason}"), ()
            elif prospect.diagram:
                found = warned(f"{text}: violated {about}", CheckSubject("missed", (text,)))
                yield (
                    found,
                    (
                        *prospect.diagram,
                        *self.called(prospect.taken),
                    ),
                )
            elif text == CONVERGE:
                yield self.claim(text)
            else:
                yield self.claim(f"{text} holds on every replica, if the network is fair")

    def order(self) -> tuple[CheckResult, tuple[str, ...]]:
        """Check that no transition is delivered before its causal dependencies."""
        for finding in self.paths:
            if finding[0] == "early":
                text = "a replica can receive a transition before its causal dependencies"
                return warned(text), self.diagram(*self.trace(finding))
        return self.claim("no replica receives a transition before its causal dependencies")

    def clients(self) -> tuple[CheckResult, tuple[str, ...]]:
        """Check that a client sees a valid history, whichever replicas it reads from."""
        for finding in self.paths:
            if finding[:2] == ("client", "backwards"):
                before, after = (self.fsm.names[cast(int, state)] for state in finding[2:])
                text = f"a client that switches replicas can see '{after}' after '{before}'"
                about = CheckSubject("client", (before, after))
                return self.description(
                    finding, warned(f"{text}, which the state machine forbids", about)
                )
        return self.claim("no client sees a history that the state machine forbids, on any replica")

    def description(
        self, finding: Finding, check: CheckResult, refutes: str = ""
    ) -> tuple[CheckResult, tuple[str, ...]]:
        """Return `check` with its diagram, and record the counterexample in `counterexamples`."""
        trace, system = self.trace(finding)
        self.counterexamples.append(
            ReplicaCounterexample(
                check.message,
                self.violation(finding),
                refutes,
                trace,
                system,
                self.fsm,
                self.driver,
            )
        )
        return check, self.diagram(trace, system)

    def diagram(self, trace: Trace[Any], system: LogSystem | MergeSystem) -> tuple[str, ...]:
        """Return the diagram of a trace, followed by the handlers that make its calls."""
        return (
            *diagram(trace, system),
            *self.called(transitions_taken(action for action, _ in trace)),
        )

    def claim(
        self, text: str, about: CheckSubject | None = None
    ) -> tuple[CheckResult, tuple[str, ...]]:
        return replace(_claimed(text, self.delivers(self.plan.consistency)), about=about), ()

    def _loss_rank(self, finding: Finding) -> tuple[int, int, int]:
        """Rank a lost update for display, lowest first.

        The best violates a property. Next come two transitions out of one state, where the losing
        target cannot reach the winning one.
        """
        _, source, target, other, winner = cast(tuple[str, int, int, int, int], finding)
        broken = {w for k, (w, _) in enumerate(self.watched) if ("watch", k) in self.paths}
        return (
            SafetyMonitor(winner, target) not in broken,
            source != other,
            self.observer.reachable_sets[target][winner],
        )

    def remedy(self) -> str:
        graph, names = self.fsm.graph, self.fsm.names
        forks = [names[s] for s, targets in enumerate(graph.successors) if len(targets) > 1]
        text = "to fix this, use `consistency: strong`; or a property that allows both outcomes"
        if forks:
            text += f"; or a state machine with only one transition from {', '.join(forks)}"
        return text


def _watch(fsm: MachineGraph, prop: TemporalProperty) -> tuple[SafetyMonitor, str] | None:
    """Return a monitor and its name for a `never` property that holds on one node, else None."""
    graph = fsm.graph
    if prop.kind not in ("never", "after_never") or prop.names[0] not in graph.index:
        return None
    forbidden = graph.index[prop.names[0]]
    if prop.kind == "never":
        text = f"never(state == '{prop.names[0]}')"
        return None if graph.reachable[forbidden] else (SafetyMonitor(forbidden), text)
    start = graph.index.get(prop.start)
    if start is None or not graph.reachable[start]:
        return None
    if start == forbidden or graph.forward(graph.successors[start])[forbidden]:
        return None
    return SafetyMonitor(forbidden, start), f"after('{prop.start}', state != '{prop.names[0]}')"


def diagram(trace: Trace[Any], system: LogSystem | MergeSystem) -> Iterator[str]:
    """Yield a space-time diagram of a trace: a column per replica and a labelled line per step."""
    rows = [cast(Any, system).view(state) for _, state in trace]
    heads = [f"replica {number + 1}" for number in range(system.replicas)]
    width = max(len(cell) for row in [heads, *rows] for cell in row) + 4
    yield "".join(head.ljust(width) for head in heads).rstrip()
    for (action, _), row in zip(trace, rows, strict=True):
        cells = "".join(cell.ljust(width) for cell in row)
        description = (
            system.description(action)
            if action
            else "replicas agree; then the network delays all messages"
        )
        yield f"{cells}{description}"


def on_replicas(
    verdicts: Iterable[PropertyVerdict], survival: ReplicationReport | None, consistency: str
) -> Iterator[PropertyVerdict]:
    """Yield the single-node verdicts, failing those that the declared consistency violates."""
    description = (
        {counterexample.refutes: counterexample for counterexample in survival.counterexamples}
        if survival is not None
        else {}
    )
    for verdict in verdicts:
        counterexample = description.get(verdict.property)
        if counterexample is None or not verdict.passed:
            yield verdict
            continue
        message = f"holds on one node, fails on replicas (consistency: {consistency})"
        yield replace(
            verdict,
            passed=False,
            message=message,
            counter_example=counterexample.path,
            fails_only_on_replicas=True,
        )
