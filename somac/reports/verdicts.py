"""The verdict on each property, decided here for every output format (design/verifier.md).

A violation that the explorer has replayed always wins over a proof.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..frontend import nodes as n
from ..frontend.program import Program, sections, stated_rules
from ..frontend.source import Span
from ..manifest import DATA_KEYS, REQUIRE_PROOF, Manifest
from ..resolve.access.policies import policies_of
from ..resolve.annotations.scale_settings import consistency_of
from ..resolve.data_flow.rule_reads import rule_reads
from ..verify.data_rules import (
    as_verified,
    manifest_line,
)
from ..verify.machines.waiting_states import LIVENESS
from ..verify.results.findings import (
    CONTINUE,
    ENFORCED,
    INCONCLUSIVE,
    PROVED,
    TESTED,
    TIMED_OUT,
    VIOLATED,
    Finding,
    Status,
    VerdictKind,
)
from ..verify.results.report import PropertyVerdict, VerifyReport
from ..verify.selection import EVERYTHING, Selection

if TYPE_CHECKING:
    from ..explore import ExplorationResult
    from ..explore.model.findings import TracedFinding
    from ..prove.results import Obstacle, Proof
    from .policy_verdicts import PolicyVerdicts

Remark = tuple[str, str]

_LONG_ID = re.compile(r"(?<![\w.])-?\d{20,}(?![\w.])")
_WEAK = ("eventual", "causal")
_BY_STATUS: dict[Status, VerdictKind] = {"pass": TESTED, "warning": INCONCLUSIVE, "fail": VIOLATED}
_ON_REQUEST = "`--thorough` or `--rule` tries to prove that no handler relies on the rejection"
_PROVER_BUG = "the prover accepted this property, which is a bug in Soma: please report it"


def continuation(program: Program, option: str, name: str) -> Remark:
    """Return the remark with the command that spends a larger budget on one property."""
    words = ["soma", "verify", program.source.path, "--thorough", option, name]
    return CONTINUE, shlex.join(words)


def _is_selected(finding: TracedFinding, selection: Selection) -> bool:
    if finding.prop:
        return finding.prop not in selection.skipped_rules
    return not (finding.trace and finding.trace[-1].cell in selection.skipped_cells)


def with_findings(
    report: VerifyReport,
    program: Program,
    manifest: Manifest,
    searched: ExplorationResult,
    proofs: Mapping[str, Proof],
    is_complete: bool,
    selection: Selection,
) -> VerifyReport:
    """Add the verdicts on what was searched: on all of it, or else only on stuck entities."""
    judge = _Judge(program, manifest, proofs)
    if searched.timed_out and TIMED_OUT not in report.advice:
        report = replace(report, advice=(*report.advice, TIMED_OUT))
    selected = (item for item in searched.findings if _is_selected(item, selection))
    findings = [judge.decide(item) for item in selected if is_complete or item.stuck]
    if not report.is_short:
        findings += judge.open_rules(findings)
    if not selection.skipped_rules:  # The advice is about all rules of a cell.
        report = replace(report, advice=(*report.advice, *judge.weaker_levels(findings)))
    return with_blocked_entities(
        replace(
            report,
            findings=(*report.findings, *findings),
            notes=(*report.notes, *(searched.notes if is_complete else ())),
        )
    )


def with_policies(
    report: VerifyReport, program: Program, manifest: Manifest, verdicts: PolicyVerdicts
) -> VerifyReport:
    """Add the verdicts on policies."""
    results, warnings, notes, _ = verdicts
    judge, findings = _Judge(program, manifest, {}), list(report.findings)
    for finding, proof in results:
        remarks = tuple(_hints(proof.obstacle) if proof.obstacle else _proof_remarks(proof, False))
        if proof.is_over_budget:
            remarks += (continuation(program, "--rule", proof.name),)
        finding = replace(finding, remarks=finding.remarks or remarks)
        # Self-granted access and leaks are outside what `[proved]` requires.
        findings.append(finding if proof.proved else judge.with_requirement(finding))
    return replace(report, findings=(*findings, *warnings), advice=(*report.advice, *notes))


def with_blocked_entities(report: VerifyReport) -> VerifyReport:
    """Make the liveness properties inconclusive that an entity blocked by its data undermines.

    A machine with a verdict about the running program has had a search of its own.
    """
    decided = {x.machine for x in report.temporal if not all(v.is_about_graph for v in x.verdicts)}
    findings = (x for x in report.findings if not (x.stuck and x.stuck[0] in decided))
    report = replace(report, findings=tuple(findings))

    def combined(machine: str, verdict: PropertyVerdict) -> PropertyVerdict:
        wanted = verdict.prop
        if wanted is None or wanted.kind not in LIVENESS or not verdict.passed:
            return verdict
        for found in report.findings:
            if found.stuck and found.stuck[0] == machine and found.stuck[1] not in wanted.names:
                return verdict.on(wanted, found.sentence)
        return verdict

    temporal = tuple(
        replace(one, verdicts=tuple(combined(one.machine, verdict) for verdict in one.verdicts))
        for one in report.temporal
    )
    return replace(report, temporal=temporal)


def without_verdicts(
    report: VerifyReport, program: Program, manifest: Manifest, selection: Selection = EVERYTHING
) -> VerifyReport:
    """Return the report with each data property inconclusive, for a program with `check` errors."""
    ruled = as_verified(program, manifest)[0]
    machines = {m.name for cell in program.all_cells for m in sections(cell, n.Machine)}
    named = [
        (rule.name, rule.span)
        for _, rule in _rules(ruled)
        if rule.name not in selection.skipped_rules
    ]
    named += ((f'policy "{one.node.name}"', one.node.span) for one in selection.policies_in(ruled))
    findings = list(report.findings)
    judge = _Judge(ruled, manifest, {})
    keys = [key for key in sorted(DATA_KEYS - machines - {"rules"}) if manifest.verify.get(key)]
    for name, location in (
        *named,
        *((k, manifest_line("verify", k, manifest.source)) for k in keys),
    ):
        sentence = f"not explored: `soma check` finds errors in {program.source.path}"
        finding = Finding(
            "warning", sentence, name, location, declared=location, verdict=INCONCLUSIVE
        )
        findings.append(judge.with_requirement(finding))
    return replace(report, findings=tuple(findings))


def _rules(program: Program) -> list[tuple[n.Cell, n.DataRule]]:
    return [(cell, rule) for cell in program.all_cells for rule in stated_rules(cell)]


class _Judge:
    """Combines the explorer's finding on a property with its proof and its annotations."""

    def __init__(self, program: Program, manifest: Manifest, proofs: Mapping[str, Proof]) -> None:
        self._program = program
        self._proofs = proofs
        self._rules = _rules(program)
        self._requires_proofs = manifest.verify.get(REQUIRE_PROOF) is True

    def decide(self, found: TracedFinding) -> Finding:
        """Return a finding with its verdict, if it is about a property."""
        if not found.prop:
            return found
        if found.kind == "possible":  # a witness is all that it needs
            return replace(found, verdict=_BY_STATUS[found.status])
        decided = self._verdict(found, self._proofs.get(found.prop))
        levels = set(map(consistency_of, self._cells(decided)))
        weakest = next((level for level in (*_WEAK, "strong") if level in levels), None)
        decided = replace(decided, consistency=weakest)
        remarks = (*decided.remarks, *self._consistency(decided))
        return self.with_requirement(replace(decided, remarks=remarks))

    def _verdict(self, found: TracedFinding, proof: Proof | None) -> TracedFinding:
        plain = replace(found, verdict=_BY_STATUS[found.status], counted=True)
        if found.is_malformed:
            return replace(plain, status="fail")
        is_proved = proof is not None and proof.proved
        if found.status == "fail" or found.trace:
            return replace(plain, remarks=(("bug", _PROVER_BUG),) if is_proved else ())
        rule = self._rule(found)
        is_enforced = rule is not None and rule[1].enforced
        holding = replace(plain, status="pass", location=found.declared, steps=(), extent="")
        if proof is not None and proof.vacuous:
            return replace(holding, status="warning", sentence=proof.vacuous, verdict=INCONCLUSIVE)
        if proof is not None and is_proved:
            sentence = "holds for all data and any number of calls"
            remarks = tuple(_proof_remarks(proof, is_enforced))
            holding = replace(holding, facts=proof.facts)
            return replace(holding, sentence=sentence, verdict=PROVED, remarks=remarks)
        if is_enforced:
            sentence = "holds by rejection: a transaction that would violate it is rolled back"
            plain = replace(holding, sentence=sentence, verdict=ENFORCED)
            if proof is None:
                return replace(plain, remarks=(("budget", _ON_REQUEST),))
        if proof is None or proof.obstacle is None:
            return plain
        if plain.verdict == INCONCLUSIVE:
            plain = self._at_suspect(plain, proof.obstacle)
        remarks = tuple(_hints(proof.obstacle, is_enforced))
        if proof.is_over_budget:
            remarks += (continuation(self._program, "--rule", found.prop),)
            if plain.verdict == TESTED:
                sentence = f"the budget ended before a proof was found; it {plain.sentence}"
                plain = replace(plain, status="warning", sentence=sentence, extent="")
                plain = replace(plain, verdict=INCONCLUSIVE)
        return replace(plain, remarks=remarks)

    def _at_suspect(self, finding: TracedFinding, obstacle: Obstacle) -> TracedFinding:
        """Point at the handler at which the proof fails, if the search blames something else."""
        missed = finding.location
        if not obstacle.handler or missed is None:
            return finding
        if finding.is_malformed or finding.sentence == TIMED_OUT:
            return finding
        handlers = (x for cell in self._program.all_cells for x in sections(cell, n.Handler))
        for span in (handler.span for handler in handlers if handler.name == obstacle.handler):
            if span.source.path == missed.source.path and span.start <= missed.start < span.end:
                return finding
        sentence = f"`{obstacle.handler}` may break it, and {finding.sentence}"
        return replace(finding, sentence=sentence, location=obstacle.span or missed)

    def open_rules(self, findings: Sequence[Finding]) -> list[Finding]:
        """Return a warning for each property that a long search leaves merely tested.

        A short search warns of the code that it has missed. Reaching that code decides nothing, so
        a longer search must not make the report quieter.
        """
        warnings = []
        for finding in findings:
            proof = self._proofs.get(finding.prop)
            if finding.verdict == TESTED and finding.status == "pass" and proof and proof.obstacle:
                sentence = f'"{finding.prop}" has neither a proof nor a counterexample'
                if proof.obstacle.handler:
                    sentence += f": `{proof.obstacle.handler}` may break it"
                location = proof.obstacle.span or finding.declared
                warnings.append(Finding("warning", sentence, location=location, counted=False))
        return warnings

    def with_requirement(self, found: Finding) -> Finding:
        """Make a property fail that lacks the proof that the user requires."""
        rule = self._rule(found)
        policies = (one.node for one in policies_of(self._program))
        node = rule[1] if rule else next((x for x in policies if x.span == found.declared), None)
        is_required = self._requires_proofs or (node is not None and "proved" in node.annotations)
        if not is_required or found.verdict == PROVED:
            return found
        found = replace(found, remarks=(*found.remarks, ("proof", "required")))
        if found.verdict == VIOLATED:
            return found
        sentence = f"a proof is required, but there is none; {found.sentence}"
        return replace(found, status="fail", sentence=sentence, extent="")

    def _rule(self, found: Finding) -> tuple[n.Cell, n.DataRule] | None:
        wanted = found.prop, found.declared
        return next((one for one in self._rules if (one[1].name, one[1].span) == wanted), None)

    # --- Consistency levels -----------------------------------------------------------------------

    def _cells(self, found: Finding) -> list[n.Cell]:
        """Return the cells whose data a property reads."""
        rule = self._rule(found)
        if rule is None:
            return [cell for cell in self._program.all_cells if sections(cell, n.Machine)]
        return [read.cell for read in rule_reads(self._program, *rule).reads]

    def _consistency(self, found: TracedFinding) -> Iterator[Remark]:
        """Say whether a property survives the weakest level of the replicated cells it reads."""
        level = found.consistency
        if level is None or found.is_malformed:
            return
        declared = f"`consistency: {level}`"
        if any(step.node for step in found.trace):
            fix = "; `strong` prevents this" if level in _WEAK else ""
            yield "replicas", f"does not survive {declared}: the calls run on two nodes{fix}"
        elif found.verdict in (PROVED, ENFORCED):
            is_free = level == "strong" and self._is_confluent(found)
            also = ", and would survive `eventual`" if is_free else ""
            yield "replicas", f"survives {declared}{also}"
        elif level not in _WEAK or found.trace or found.verdict == VIOLATED:
            yield "replicas", f"with {declared}, the verdict is the same as on one node"
        else:
            yield "replicas", f"there is no proof that it survives {declared}"

    def _is_confluent(self, found: Finding) -> bool:
        proof = self._proofs.get(found.prop)
        return found.verdict == PROVED and proof is not None and proof.confluent is True

    def weaker_levels(self, findings: Sequence[Finding]) -> Iterator[str]:
        """Yield a note for each `strong` cell whose properties all survive concurrent writers."""
        safety = [one for one in findings if one.prop and one.kind != "possible"]
        readers: dict[int, list[Finding]] = {}
        for finding in safety:
            for cell in self._cells(finding):
                readers.setdefault(id(cell), []).append(finding)
        for cell in self._program.all_cells:
            own = readers.get(id(cell), [])
            if consistency_of(cell) == "strong" and own and all(map(self._is_confluent, own)):
                yield (
                    f"the rules of {cell.name} would also survive `consistency: causal` or"
                    " `eventual`, under which updates and transitions can be lost"
                )


def _proof_remarks(proof: Proof, is_enforced: bool) -> Iterator[Remark]:
    used = (*proof.lemmas, *(f'rule "{name}"' for name in proof.rules))
    if used:
        yield "lemmas", "; ".join(used)
    if proof.assumptions:
        yield "assumptions", "; ".join(proof.assumptions)
    if is_enforced:
        yield "enforcement", "still checked at commit, because the proof assumes valid stored data"


def _line(span: Span | None) -> str:
    return f" ({span.source.path}:{span.line})" if span else ""


def _hints(obstacle: Obstacle, is_enforced: bool = False) -> Iterator[Remark]:
    """Say why there is no proof, and for a failed induction what would give one."""
    span = obstacle.span
    if obstacle.kind != "induction" or not obstacle.step:
        hint = f"no proof, because {obstacle.message}{_line(span)}"
        if note := obstacle.note:
            hint += (
                f"; if it cannot, note that the prover approximates {note.what}{_line(note.span)}"
            )
        yield "hint", hint
    else:
        line = f" at {span.source.path}:{span.line}" if span else ""
        rows = f"where {', '.join(obstacle.state)}" if obstacle.state else "that has no rows for it"
        outcome = "a node rejects that call"
        if not is_enforced:
            outcome = "no rule excludes that state, though it may be unreachable"
        hint = f"no proof, because `{obstacle.step}`{line} breaks it from a state {rows}; {outcome}"
        yield "hint", _with_short_ids(hint)
    if obstacle.is_cut_short:
        yield "budget", "the prover stopped early; `[proved]` or `--deep` gives it more time"
    if obstacle.suggestion:
        yield "add", obstacle.suggestion


def _with_short_ids(hint: str) -> str:
    """Replace the solver's ids of twenty or more digits with `ID1`, `ID2` and so on."""
    names: dict[str, str] = {}
    return _LONG_ID.sub(lambda match: names.setdefault(match[0], f"ID{len(names) + 1}"), hint)
