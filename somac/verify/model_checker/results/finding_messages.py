"""Conversion of the report's check results to findings in the user's terms.

Results of one kind about one machine are merged into one finding, and redundant ones are dropped.
Entities are named after their machine: the entities of `order_lifecycle` are orders.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from somart.core.base.lazy_dataclass import Frozen

from ....check.storage.shard_routing import ALL, ONE, SEVERAL
from ....frontend.diagnostics import Diagnostic, Severity
from ....plan.verdicts import Growth
from ..machines.properties import TemporalProperty
from ..machines.waiting_states import NEEDS
from .findings import CHECKED, CONTINUE, Finding, Scope
from .report import (
    CheckResult,
    CheckSubject,
    PropertyVerdict,
    ReportBlock,
    TemporalResults,
    VerifyReport,
    status_of,
    verdict_of,
)

_SUFFIX = re.compile(r"_?(lifecycle|life_cycle|machine|states?|status|flow)$")
_SHORT = 3  # A shorter machine name is not used as a noun.
_PREFIX = re.compile(r"^(refinement( \(partial[^)]*\))?|composition|soma\.toml): ")
_SILENT = ("covered by the deadlock verdict", "covered by its verdict")
STUCK: Final = "the state graph has no deadlocks"
_PAGE = "to bound a list, select its rows by a field and end with `|> take(20)`"
_OWN_PAGE = (
    "to bound a list, take a page of the caller's rows, as in"
    " `|> filter(row => row.FIELD == req.user) |> take(20)` with `req: Request` as a parameter"
)
LISTED = 4  # The number of names listed in one sentence.


class ReportSummary(Frozen):
    """A report's machines, findings, hints and other passed checks (`fine`).

    `findings` starts with the properties that the user declared.
    """

    machines: tuple[str, ...]
    findings: tuple[Finding, ...]
    hints: tuple[str, ...]
    fine: tuple[str, ...]


def summarize_report(report: VerifyReport) -> ReportSummary:
    """Summarize a report. Declared properties come first, and failures lead each group."""
    blocks = {block.name: block for block in report.blocks}
    reported = {finding.sentence for finding in report.findings}
    found = [(v, _of_verdict(m, v, reported)) for m in report.temporal for v in m.verdicts]
    noted = {diagnostic.message for diagnostic in report.diagnostics}
    others = [x for v, x in found if not x.prop and x.status != "pass" and v.message not in noted]
    # Properties that a replica or its client may not observe, with the sentence that says so.
    unobserved: dict[str, str] = {}
    for survival in report.survivals:
        for kind, finding in _of_lines(survival.machine, survival.checks):
            others.append(finding)
            if kind in ("missed", "unseen"):
                names = [
                    c.about.names[0] for c, _ in survival.checks if c.about and c.about.kind == kind
                ]
                unobserved.update(dict.fromkeys(names, finding.sentence))
    for block in report.blocks:
        others += [found for _, found in _of_lines(block.name, [(c, ()) for c in block.checks])]
    others += map(_of_diagnostic, filter(_is_reported, report.diagnostics))
    declared = [
        (
            replace(finding, sentence=unobserved[verdict.property], extent="on one node")
            if finding.status == "pass" and verdict.property in unobserved
            else finding
        )
        for verdict, finding in found
        if finding.prop
    ]
    everything = [*declared, *_deduplicate(report.findings), *others]
    return ReportSummary(
        tuple(_machine(blocks[m.machine], m) for m in report.temporal if m.machine in blocks),
        tuple(sorted(everything, key=_severity_key)),
        tuple(dict.fromkeys(_hints(report))),
        tuple(_passed_summary(report)),
    )


def _deduplicate(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the findings, dropping failing calls that repeat an earlier reason."""
    reported = set()
    for finding in findings:
        reason = finding.call_outcome
        if finding.prop or not reason or reason not in reported:
            yield finding
        reported.add(reason)


def _severity_key(finding: Finding) -> tuple[bool, bool]:
    return not finding.prop, finding.status != "fail"


def _is_reported(diagnostic: Diagnostic) -> bool:
    return diagnostic.severity is Severity.WARNING or diagnostic.code == "N285"


def _of_diagnostic(found: Diagnostic) -> Finding:
    advice = tuple(text for text in (found.hint, found.fix) if text)
    counted = found.severity is Severity.WARNING and found.counted
    text = _PREFIX.sub("", found.message)
    return Finding(
        "warning", text, location=found.span, steps=advice, calls=found.notes, counted=counted
    )


# --- Machines and their properties ----------------------------------------------------------------


def entity_noun(machine: str) -> str:
    """Return the noun for a machine's entities, such as "job" for `job_lifecycle`."""
    name = _SUFFIX.sub("", machine).replace("_", " ").strip()
    return name if len(name) >= _SHORT else "entity"


def with_article(what: str) -> str:
    return f"an {what}" if what.startswith((*"aeio", "up")) else f"a {what}"


def join_names(names: Iterable[str], word: str = "or") -> str:
    """Join names into an English list, abbreviating a long one."""
    given = list(names)
    if len(given) > LISTED + 1:
        given = [*given[:LISTED], f"{len(given) - LISTED} more"]
    return f" {word} ".join([", ".join(given[:-1]), given[-1]] if len(given) > 1 else given)


def _machine(block: ReportBlock, temporal: TemporalResults) -> str:
    text = f"{block.name}: {len(block.states)} states, initial state '{block.initial}'"
    return (
        f"{text}; checked as declared, because {temporal.declared}" if temporal.declared else text
    )


def describe_property(prop: TemporalProperty, what: str) -> str:
    """Describe a property from soma.toml in English. `what` is the entity noun."""
    goals = join_names(prop.names)
    match prop.kind:
        case "deadlock_free":
            return f"no {what} gets stuck"
        case "eventually":
            return f"every {what} is eventually {goals}"
        case "never":
            return f"no {what} is ever {goals}"
        case "always":
            return f"every {what} is always {goals}"
        case "after_eventually":
            return f"after '{prop.start}', {with_article(what)} is eventually {goals}"
        case "after_never":
            return f"after '{prop.start}', {with_article(what)} is never {goals}"
    return f"{prop.title}: {prop.formula}"


def _of_verdict(machine: TemporalResults, verdict: PropertyVerdict, reported: set[str]) -> Finding:
    """Return a verdict as a finding. A sentence in `reported` is reused as a cross-reference."""
    what = entity_noun(machine.machine)
    wanted = describe_property(verdict.prop, what) if verdict.prop is not None else ""
    status = status_of(verdict)
    steps = tuple(step.description for step in verdict.steps)
    if verdict.loop is not None and steps:
        steps = (*steps, f"repeats forever from '{verdict.steps[verdict.loop].source}'")
    location = verdict.location or (verdict.steps[-1].location if verdict.steps else None)
    if location is None and verdict.prop is not None:
        location = verdict.prop.location
    is_worded = verdict.message in reported or not verdict.is_about_graph
    sentence = verdict.message if is_worded else _sentence(verdict, what)
    scope: Scope = "if clients call" if NEEDS in dict(verdict.remarks) else ""
    scope = "for the state graph" if verdict.is_about_graph else scope
    return Finding(
        status,
        sentence,
        wanted,
        location,
        () if verdict.calls else steps,
        verdict.calls,
        declared=machine.effective.declared.machine.span if machine.effective else None,
        verdict=verdict_of(verdict),
        remarks=tuple(x for x in verdict.remarks if not verdict.inconclusive or x[0] == CONTINUE),
        scope="" if verdict.inconclusive else scope,
    )


def _sentence(verdict: PropertyVerdict, what: str) -> str:
    """Describe a verdict: for a violation, what happens instead."""
    if verdict.passed:
        stuck = verdict.property == "deadlock_free" and verdict.inconclusive
        return (
            f"{with_article(what)} can get stuck: {verdict.message}" if stuck else verdict.message
        )
    path = verdict.counter_example
    if verdict.prop is None or not path:
        return verdict.message
    if verdict.fails_only_on_replicas:
        return f"{verdict.message}: {' → '.join(path)}"
    if verdict.prop.kind == "deadlock_free":
        return f"{with_article(what)} gets stuck in '{path[-1]}': no transition leaves this state"
    if verdict.loop is not None:
        return f"{with_article(what)} can loop forever: {' → '.join(path)}"
    return f"{with_article(what)} can follow the path {' → '.join(path)}"


# --- Rewording of check results -------------------------------------------------------------------


def _of_lines(
    machine: str, lines: Iterable[tuple[CheckResult, tuple[str, ...]]]
) -> Iterator[tuple[str, Finding]]:
    """Yield (kind, finding) for the failed or inconclusive checks, one finding per kind."""
    groups: dict[str, list[tuple[CheckResult, tuple[str, ...]]]] = {}
    for check, diagram in lines:
        if check.status == "fail" or check.is_inconclusive:
            kind = check.about.kind if check.about is not None else check.message
            groups.setdefault(kind, []).append((check, diagram))
    for kind, group in groups.items():
        if kind in _SILENT:
            continue
        checks = [check for check, _ in group]
        subjects = [check.about for check in checks if check.about is not None]
        sentence = _PREFIX.sub("", checks[0].message)
        if kind in SENTENCES:
            sentence = SENTENCES[kind](entity_noun(machine), subjects)
        location = subjects[0].location if subjects else None
        steps = []
        for check, diagram in group:
            text = _PREFIX.sub("", check.message)
            steps += [text] if text != sentence else []
            steps += [f"  {' → '.join(check.trace)}"] if check.trace else []
            steps += [f"  {line}" for line in diagram]
        yield kind, Finding(checks[0].status, sentence, "", location, tuple(steps))


def _names(subjects: Iterable[CheckSubject]) -> list[str]:
    return list(dict.fromkeys(*about.names for about in subjects))


def _states(subjects: Iterable[CheckSubject]) -> str:
    return join_names((f"'{name}'" for name in _names(subjects)), "or")


def _twice(what: str, subjects: Sequence[CheckSubject]) -> str:
    first, *others = map(_code, _names(subjects))
    also = f" (also {', '.join(others)})" if others else ""
    return f"two nodes can both run {first} for one {what}{also}"


def _code(name: str) -> str:
    return f"`{name}`" if " " not in name or name.startswith(("after ", "every ")) else name


def _lost(what: str, subjects: Sequence[CheckSubject]) -> str:
    loser, winner, undone, retained = subjects[0].names
    first = f"`{loser}`" if loser else f"a transition to '{undone}'"
    other = f"`{winner}`" if winner else f"one to '{retained}'"
    return f"{first} can succeed and then be undone by {other} on another node"


def _unused(what: str, subjects: Sequence[CheckSubject]) -> str:
    if len(subjects) == 1:
        return f"no handler performs the transition {subjects[0].names[0]} for {with_article(what)}"
    return f"{len(subjects)} transitions are unused: {join_names(_names(subjects), 'and')}"


SENTENCES: dict[str, Callable[[str, Sequence[CheckSubject]], str]] = {
    "unreachable": lambda what, found: f"{with_article(what)} cannot reach {_states(found)}",
    "no end": lambda what, found: (
        f"from {_states(found)}, {with_article(what)} cannot reach a final state"
    ),
    "no state": lambda what, found: (
        f"`{found[0].names[0]}` transitions {with_article(what)} to the undeclared state"
        f" '{found[0].names[1]}'"
    ),
    "no transition": lambda what, found: (
        f"`{found[0].names[0]}` always fails: {with_article(what)} has no transition to"
        f" '{found[0].names[1]}' from its current state"
    ),
    "unused": _unused,
    "never entered": lambda what, found: f"no {what} ever reaches {_states(found)}",
    "twice": _twice,
    "lost": _lost,
    "backwards": lambda what, found: (
        f"a node can show {with_article(what)} as '{found[0].names[1]}' after '{found[0].names[0]}'"
    ),
    "client": lambda what, found: (
        f"a client that switches nodes can see '{found[0].names[1]}' after '{found[0].names[0]}'"
    ),
    "missed": lambda what, found: (
        f"a node may miss intermediate states of {with_article(what)}, so properties that refer"
        " to them can fail on that node"
    ),
}


def _hints(report: VerifyReport) -> Iterator[str]:
    if any(x.verdict == CHECKED and not x.is_requested for x in report.findings):
        yield "a node checks a rule at commit; `--rule NAME` says why one has no proof"
    yield from report.advice
    remarks = [*(x.remarks for x in report.findings), *(x.remarks for x in report.verdicts)]
    if any("assumptions" in dict(own) for own in remarks):
        yield "proofs assume data that this version could have written; `--full` has the details"
    if any({NEEDS, "assumptions"} <= dict(own).keys() for own in remarks):
        yield '"if clients call" assumes ids that are short enough for a request (8 KiB in a URL)'
    for check in (*report.checks, *(c for s in report.survivals for c, _ in s.checks)):
        if check.about is None:
            continue
        if check.about.kind == "endless":
            (state,) = check.about.names
            yield (
                f'there is no final state; if this is intended, set `final = ["{state}"]` under'
                " [verify] in soma.toml"
            )
        if check.about.kind == "remedy":
            yield "`consistency: strong` prevents this; each write then waits for a majority"
    if growing := [found for found in report.costs if found.cost.growth]:
        bounded = len(report.costs) - len(growing)
        yield f"{bounded} of {len(report.costs)} handlers are bounded; `--full` has each one's cost"
        partial = [str(found) for found in growing if found.cost.growth is not Growth.SLOT]
        yield from partial[:LISTED]
        if scans := [str(found) for found in growing if found.cost.growth is Growth.SLOT]:
            has_policies = any(finding.kind == "policy" for finding in report.findings)
            yield from (*scans, _OWN_PAGE if has_policies else _PAGE)
    elif report.costs[1:]:
        is_conditional = any(found.cost.causes for found in report.costs)
        conditions = ", under the conditions that `--full` shows" if is_conditional else ""
        yield f"all {len(report.costs)} handlers are bounded{conditions}"
    if scopes := [found.scope for found in report.routings]:
        one, several, every = map(scopes.count, (ONE, SEVERAL, ALL))
        yield (
            f"handlers by shard use: {one} single-shard, {several} possibly cross-shard, {every}"
            " on all shards"
        )


def _passed_summary(report: VerifyReport) -> Iterator[str]:
    """Yield the kinds of check that passed, most important first."""
    checks = [*report.checks, *(c for s in report.survivals for c, _ in s.checks)]
    bad = {check.about.kind for check in checks if check.about and check.status != "pass"}
    kinds = [check.about.kind for check in checks if check.about and check.status == "pass"]
    if any(v.prop is not None and v.prop.kind == "deadlock_free" for v in report.verdicts):
        bad.add(STUCK)  # Already reported as a property.
    yield from dict.fromkeys(kind for kind in kinds if kind not in bad)
    if report.survivals and all(
        check.status == "pass" for s in report.survivals if s.of_cluster for check, _ in s.checks
    ):
        yield "a model of the cluster recovers from partitions and crashes"
