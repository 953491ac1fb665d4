"""The verifier's entry point, which turns programs and their manifest into a report."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from ...check.storage.query_costs import cost_verdicts
from ...check.storage.shard_routing import routings
from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program, sections
from ...manifest import Manifest
from ...resolve.annotations.scale_settings import scale_of
from .checks.composition import composition_blocks
from .checks.distribution import Delivers, distribution_block, notes_on, plan_of
from .checks.graph_checks import structural_checks
from .checks.refinement import (
    refinement_checks,
    refinement_diagnostics,
)
from .checks.temporal import TemporalChecker
from .checks.termination import TerminationChecker
from .logic.model_cache import ModelCache
from .machines.handler_graph import EffectiveMachine, effective_machine
from .machines.machine_owner import MachineOwner
from .machines.properties import MachineProperties, TemporalProperty, VerifyConfig
from .machines.reachable_code import Reachability
from .machines.state_graph import MachineGraph, state_names
from .machines.unmodeled_transitions import interference_of
from .results.report import (
    CheckResult,
    PropertyVerdict,
    ReplicationReport,
    ReportBlock,
    TemporalResults,
    VerifyReport,
)
lazy from .checks.replica_safety import check_cluster, check_replication, on_replicas


def verify(
    programs: Sequence[Program],
    manifest: Manifest,
    delivers: Delivers,
    memory: ModelCache | None = None,
    skipped_cells: Collection[str] = (),
) -> VerifyReport:
    """Verify programs against the `[verify]` part of their manifest.

    `delivers` tests for the runtime's guarantees (`core.protocols.capabilities`), and `memory`
    caches model checking results. If the manifest has an error, the report contains only
    diagnostics.
    """
    wishes = _verify_config(programs, manifest)
    if any(d.severity is Severity.ERROR for d in wishes.diagnostics):
        return VerifyReport(diagnostics=tuple(wishes.diagnostics))
    work = _VerifyRun(wishes, delivers, memory or ModelCache())
    for program in programs:
        termination = TerminationChecker(program)
        running = Reachability(program)
        for cell in program.live:
            if cell.name not in skipped_cells:
                work.cell(MachineOwner(program, cell, running), termination)
        for cell in _inner_cells(program):
            if cell.name not in skipped_cells:
                work.inner(MachineOwner(program, cell, running))
    if wishes.count() and not (work.temporal or skipped_cells):
        work.diagnostics.append(_no_machine_warning(wishes.count()))
    costs = (*cost_verdicts(x) for x in programs)
    shards = (*routings(program) for program in programs)
    return VerifyReport(
        blocks=tuple(work.blocks),
        temporal=tuple(work.temporal),
        survivals=tuple(work.survivals),
        notes=tuple(work.notes),
        costs=tuple(cost for cost in costs if cost.cell not in skipped_cells),
        routings=tuple(routing for routing in shards if routing.cell not in skipped_cells),
        diagnostics=tuple(dict.fromkeys([*wishes.diagnostics, *work.diagnostics])),
        user_properties=wishes.count(),
        cells=sum(_cells(program) for program in programs),
    )


def _verify_config(programs: Sequence[Program], manifest: Manifest) -> VerifyConfig:
    """Return the manifest's properties. Machines with the same name are treated as one."""
    outer = [machine for p in programs for c in p.live for machine in sections(c, n.Machine)]
    inner = [m for p in programs for c in _inner_cells(p) for m in sections(c, n.Machine)]
    machines: dict[str, list[str]] = {}
    for machine in (*outer, *inner):
        machines.setdefault(machine.name, []).extend(state_names(machine))
    return VerifyConfig(manifest, machines, machines.keys() - {machine.name for machine in outer})


def _inner_cells(program: Program) -> list[n.Cell]:
    """Return the live interior cells, at any depth."""
    outer = {id(cell) for cell in program.cells}
    return [c for c in program.all_cells if id(c) not in outer and c.kind == "cell"]


def _no_machine_warning(count: int) -> Diagnostic:
    text = f"soma.toml: the program has no state machine for the {count} properties under [verify]"
    return Diagnostic("W283", Severity.WARNING, text)


def _cells(program: Program) -> int:
    """Count the top-level cells of every kind and their direct interior cells."""
    return sum(1 + sum(len(i.cells) for i in sections(c, n.Interior)) for c in program.cells)


@dataclass(eq=False, repr=False)
class _VerifyRun:
    wishes: VerifyConfig
    delivers: Delivers
    memory: ModelCache

    def __post_init__(self) -> None:
        self.blocks: list[ReportBlock] = []
        self.temporal: list[TemporalResults] = []
        self.survivals: list[ReplicationReport] = []
        self.notes: list[str] = []
        self.diagnostics: list[Diagnostic] = []

    def cell(self, driver: MachineOwner, termination: TerminationChecker) -> None:
        cell = driver.cell
        for machine in driver.machines:
            self.machine(termination, driver, machine)
        block = distribution_block(cell, self.delivers)
        if block is not None:
            self.blocks.append(block)
            self.cluster(cell, block.name)
            self.notes += notes_on(cell, self.delivers)
        self.blocks += composition_blocks(cell)

    def machine(
        self, termination: TerminationChecker, driver: MachineOwner, machine: n.Machine
    ) -> None:
        props = _with_termination(self.wishes.of(machine.name), driver, machine)
        found = effective_machine(driver, MachineGraph(machine, props.final))
        fsm = found.declared
        checks = tuple(_machine_checks(termination, driver, found, props))
        states = tuple(sorted(fsm.names))
        self.blocks.append(
            ReportBlock(machine.name, states, machine.initial, tuple(fsm.terminal), checks)
        )
        self.properties(driver, found, props)
        self.diagnostics += refinement_diagnostics(driver, fsm)

    def inner(self, driver: MachineOwner) -> None:
        """Check the properties of an interior cell's machines, which get no report block."""
        for machine in driver.machines:
            props = self.wishes.of(machine.name)
            if props.properties or props.deadlock_free:
                found = effective_machine(driver, MachineGraph(machine, props.final))
                self.properties(driver, found, props)

    def properties(
        self, driver: MachineOwner, found: EffectiveMachine, props: MachineProperties
    ) -> None:
        """Check the temporal properties of a machine."""
        fsm = found.checked
        judge = TemporalChecker(found, props, driver, interference_of(driver, fsm.machine))
        verdicts = self.check_replicated(driver, fsm, props, judge.verdicts())
        self.temporal.append(
            TemporalResults(fsm.name, tuple(verdicts), found.reason, found, bool(props.fair))
        )
        for prop in props.properties:
            self.diagnostics += self.wishes.unknown(fsm.name, prop)
        self.diagnostics += judge.diagnostics

    def cluster(self, cell: n.Cell, name: str) -> None:
        """Check the cluster that a cell declares."""
        survival = check_cluster(name, plan_of(cell), self.delivers, self.memory)
        self.survivals += [survival] if survival is not None else []

    def check_replicated(
        self,
        driver: MachineOwner,
        fsm: MachineGraph,
        props: MachineProperties,
        verdicts: Iterator[PropertyVerdict],
    ) -> Iterator[PropertyVerdict]:
        """Check a machine on its cell's replicas, and fail the verdicts that do not hold there."""
        if scale_of(driver.cell) is None:
            return verdicts
        plan = plan_of(driver.cell)
        survival = check_replication(fsm, props, plan, self.delivers, driver, self.memory)
        self.survivals += [survival] if survival is not None else []
        return on_replicas(verdicts, survival, plan.consistency)


def _with_termination(
    props: MachineProperties, driver: MachineOwner, machine: n.Machine
) -> MachineProperties:
    """Require the runs of a workflow to end, unless the manifest states another liveness."""
    workflow = driver.program.workflows_of(driver.cell).get(machine.name)
    is_stated = props.deadlock_free or any(x.kind == "eventually" for x in props.properties)
    if workflow is None or is_stated:
        return props
    ends = TemporalProperty("eventually", workflow.ends, location=machine.span)
    return replace(props, properties=(ends, *props.properties))


def _machine_checks(
    termination: TerminationChecker,
    driver: MachineOwner,
    found: EffectiveMachine,
    props: MachineProperties,
) -> Iterator[CheckResult]:
    structure = structural_checks(found, props.deadlock_free)
    if found.declared.name in driver.program.workflows_of(driver.cell):
        # The compiler writes its transitions, so advice on them is of no use.
        yield from (check for check in structure if check.status != "warning")
        yield from termination.checks(driver.cell)
        return
    yield from structure
    yield from termination.checks(driver.cell)
    yield from refinement_checks(driver, found.declared)
