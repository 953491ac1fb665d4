"""The report as text, in its fixed format. `json_report` is the machine-readable form."""

from collections.abc import Iterator

from .findings import UNPROVED, finding_lines
from .report import (
    PropertyVerdict,
    ReportBlock,
    TemporalResults,
    VerifyReport,
    status_of,
    verdict_of,
)

MARKS = {"pass": ("✓", "32"), "warning": ("⚠", "33"), "fail": ("✗", "31")}
MARKS[UNPROVED] = "~", "36"
ABOUT_GRAPH = (
    "results about states hold for the state graph, which has no data, unless they say otherwise"
)
PER_CELL = "verification is per-cell. Cross-cell signal composition is not yet verified."
RECOVERS = "cluster: recovers from partitions and crashes (more: --full)"
STEPS_MAX = 100  # Maximum number of steps explained per trace.


def text_report(report: VerifyReport, colour: bool = False) -> str:
    """Return the report for stdout, or "" if there is nothing to report."""
    lines = [*_block(block, colour) for block in report.blocks]
    if report.blocks:
        count = count_statuses(report)
        sums = f"{count['pass']} passed, {count['warning']} warnings, {count['fail']} failures"
        lines += ["", sums]
    for machine in report.temporal:
        lines += _temporal(machine, colour)
    rules = finding_lines(report.findings, {status: _mark(status, colour) for status in MARKS})
    lines = rules + lines if _has_rules(report) else lines + rules
    return "".join(f"{line}\n" for line in lines)


def _has_rules(report: VerifyReport) -> bool:
    return any(found.prop for found in report.findings)


def count_statuses(report: VerifyReport) -> dict[str, int]:
    """Return the number of structural checks with each status."""
    count = dict.fromkeys(("pass", "warning", "fail"), 0)
    for check in report.checks:
        count[check.status] += 1
    return count


def _mark(status: str, colour: bool) -> str:
    mark, code = MARKS[status]
    return f"\x1b[{code}m{mark}\x1b[0m" if colour else mark


def _block(block: ReportBlock, colour: bool) -> Iterator[str]:
    yield ""
    yield f"State machine '{block.name}': {len(block.states)} states, initial '{block.initial}'"
    yield f"  States: [{', '.join(block.states)}]"
    yield ""
    for check in block.checks:
        yield f"  {_mark(check.status, colour)} {check.message}"
        if check.trace:
            yield f"    trace: {' → '.join(check.trace)}"


def _temporal(machine: TemporalResults, colour: bool) -> Iterator[str]:
    yield ""
    yield f"  Temporal properties for '{machine.machine}':"
    for verdict in machine.verdicts:
        mark = _mark(status_of(verdict), colour)
        yield f"  {mark} {verdict.property} — {verdict.message}"
        if not verdict.is_about_graph:
            yield f"    verdict: {verdict_of(verdict)}, for the running program"
            yield from (f"    call: {call}" for call in verdict.calls)
            yield from (f"    {label}: {text}" for label, text in verdict.remarks)
        if verdict.counter_example:
            yield f"    counter-example: {' → '.join(verdict.counter_example)}"
        if verdict.witness:
            yield f"    witness: {' → '.join(verdict.witness)}"


def step_lines(report: VerifyReport) -> list[str]:
    """Return stderr lines naming the handler of each counterexample and witness step."""
    lines = []
    for machine in report.temporal:
        for verdict in machine.verdicts:
            if verdict.steps:
                kind = "witness" if verdict.passed else "counter-example"
                lines.append(f"steps of the {kind} to {verdict.property}:")
                lines += _steps(verdict)
    return lines


def _steps(verdict: PropertyVerdict) -> Iterator[str]:
    for step in verdict.steps[:STEPS_MAX]:
        yield f"  {step.description}"
    if len(verdict.steps) > STEPS_MAX:
        yield f"  … {len(verdict.steps) - STEPS_MAX} more"


def headlines(report: VerifyReport) -> list[str]:
    """Return the most important warnings, which go to stderr before the report."""
    return [
        f"{MARKS['warning'][0]} {found.headline}" for found in report.survivals if found.headline
    ]


def replica_lines(report: VerifyReport, full: bool = True) -> list[str]:
    """Return the replica results. They go to stderr, because the format of stdout is fixed.

    Unless `full`, the facts about Soma's own cluster take one line beside the user's rules.
    """
    lines = []
    is_brief = not full and _has_rules(report)
    for machine in report.survivals:
        if is_brief and machine.of_cluster and all(x.status == "pass" for x, _ in machine.checks):
            lines += [] if RECOVERS in lines else [RECOVERS]
            continue
        lines.append(machine.title)
        for check, diagram in machine.checks:
            lines.append(f"  {MARKS[check.status][0]} {check.message}")
            lines += [f"      {line}" for line in diagram]
    return lines


def shard_lines(report: VerifyReport) -> list[str]:
    """Return the shards that each handler and timer uses, which also go to stderr."""
    lines = [f"  {found.cell}.{found.name} {found.verdict}" for found in report.routings]
    return ["shards on PostgreSQL:", *lines] if lines else []


def cost_lines(report: VerifyReport) -> list[str]:
    """Return what each handler and timer reads, for stderr."""
    return ["cost per call:", *(f"  {found}" for found in report.costs)] if report.costs else []


def note_lines(report: VerifyReport) -> list[str]:
    """Return stderr notes about the cells, and about machines checked only as declared."""
    declared = [
        f"state machine '{found.machine}' is checked as declared: {found.declared}"
        for found in report.temporal
        if found.declared
    ]
    notes = [*report.notes, *report.advice, *declared, *report.scope_notes]
    is_about_graph = any(verdict.prop and verdict.is_about_graph for verdict in report.verdicts)
    if is_about_graph:
        notes.append(ABOUT_GRAPH)
    return [f"note: {note}" for note in notes]


def summary_lines(report: VerifyReport) -> list[str]:
    """Return the summary that goes to stderr after the report."""
    lines = []
    if report.user_properties:
        lines.append(f"soma.toml: {report.user_properties} user-defined properties loaded")
    statuses = [status_of(verdict) for verdict in report.verdicts]
    failed, inconclusive = statuses.count("fail"), statuses.count("warning")
    if report.temporal:
        caveats = f", {inconclusive} inconclusive" if inconclusive else ""
        lines.append(f"Temporal: {statuses.count('pass')} passed, {failed} failed{caveats}")
    broken = [found.status for found in report.findings].count("fail")
    if report.findings:
        passing = [found.status for found in report.findings].count("pass")
        unsure = [found.status for found in report.findings if found.prop].count("warning")
        caveats = f", {unsure} with a warning" if unsure else ""
        lines.append(f"Rules: {passing} passed, {broken} failed{caveats}")
    if report.cells > 1:
        lines.append(f"note: {PER_CELL}")
    failed += broken
    everything = count_statuses(report)["fail"] + failed
    # Otherwise the previous line already gives the total.
    if everything > failed or (failed and report.cells > 1):
        several = "s" if everything > 1 else ""
        lines.append(f"{everything} failure{several} in total, including properties")
    return lines
