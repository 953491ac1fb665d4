"""The machine-readable report: `verify --json` and the summary in a certificate.

`passed`, `state_machines` and `temporal` are always present. Other keys, such as `notes`,
`replicas`, `cluster`, `steps` and `warnings`, are omitted when empty.
"""

import json
from collections import Counter
from pathlib import Path
from typing import Any

from ....frontend.diagnostics import Diagnostic, Severity
from ....frontend.source import Span
from ..machines.trace_steps import TraceStep
from .findings import CHECKED, PROVED, UNCHECKED, Finding
from .report import (
    CheckResult,
    PropertyVerdict,
    ReplicationReport,
    ReportBlock,
    VerifyReport,
    verdict_of,
)
from .text_report import PER_CELL, count_statuses

NOTHING = '{"state_machines":[], "temporal":[], "passed": true}\n'

Data = dict[str, Any]


def json_report(report: VerifyReport) -> str:
    """Return the report as indented JSON with sorted keys, or one fixed line if it is empty."""
    if report.is_empty and not report.costs:
        return NOTHING
    data: Data = {
        "passed": report.passed,
        "state_machines": [_block(block) for block in report.blocks],
        "temporal": [
            {
                "state_machine": machine.machine,
                "properties": [_verdict(verdict) for verdict in machine.verdicts],
                **({"drawn": machine.declared} if machine.declared else {}),
            }
            for machine in report.temporal
        ],
        **_nonempty(
            cluster=[_replication_report(found) for found in report.survivals if found.of_cluster],
            replicas=[
                _replication_report(found) for found in report.survivals if not found.of_cluster
            ],
            notes=[*report.notes, *report.advice, *report.scope_notes],
            costs=[found.as_json() for found in report.costs],
            shards=[found.as_json() for found in report.routings],
            rules=[_finding(found) for found in report.findings],
            warnings=[_diagnostic(found) for found in report.diagnostics],
        ),
    }
    if report.left_out:
        data["left_out"] = dict(report.left_out)
    if report.cells > 1:
        data["note"] = PER_CELL
    return json.dumps(data, indent=2, sort_keys=True, ensure_ascii=False) + "\n"


def summary(report: VerifyReport) -> Data:
    """Return the summary for a certificate: counts, each property's verdict, and other findings.

    It has no paths of the build machine and no bounds of a search, so that builds are reproducible.
    `mistakes` lists errors in the manifest; if there are any, nothing was verified.
    """
    wrong = [d.message for d in report.diagnostics if d.severity is Severity.ERROR]
    inconclusive = [d for d in report.diagnostics if d.severity is Severity.WARNING]
    verdicts = Counter(verdict_of(one) for one in report.verdicts if one.prop is not None)
    verdicts.update(found.verdict for found in report.findings if found.verdict)
    return {
        "passed": report.passed and not wrong,
        "mistakes": wrong,
        "checks": count_statuses(report),
        **({"verdicts": dict(sorted(verdicts.items()))} if verdicts else {}),
        "properties": [
            {
                "machine": machine.machine,
                "property": verdict.property,
                "passed": verdict.passed,
                "verdict": verdict_of(verdict),
                **_inconclusive(verdict),
                **_nonempty(steps=[_step(step, short=True) for step in verdict.steps]),
            }
            for machine in report.temporal
            for verdict in machine.verdicts
        ],
        **_nonempty(
            replicas=[_findings(found) for found in report.survivals if not found.of_cluster],
            cluster=[_findings(found) for found in report.survivals if found.of_cluster],
            rules=[_certified(found) for found in report.findings if found.prop],
            warnings=[found.message for found in inconclusive],
        ),
    }


def _nonempty(**values: list[Any]) -> Data:
    return {key: value for key, value in values.items() if value}


def _block(block: ReportBlock) -> Data:
    return {
        "name": block.name,
        "states": list(block.states),
        "initial": block.initial,
        "terminal_states": list(block.terminal),
        "checks": [_check(check) for check in block.checks],
    }


def _check(check: CheckResult) -> Data:
    data: Data = {"status": check.status, "message": check.message}
    if check.trace:
        data["counter_example"] = list(check.trace)
    return data


def _verdict(verdict: PropertyVerdict) -> Data:
    data: Data = {
        "property": verdict.property,
        "passed": verdict.passed,
        "verdict": verdict_of(verdict),
        "message": verdict.message,
        "scope": "graph" if verdict.is_about_graph else "program",
        **dict(verdict.remarks),
        **_inconclusive(verdict),
        **_nonempty(
            counter_example=list(verdict.counter_example),
            calls=list(verdict.calls),
            witness=list(verdict.witness),
            steps=[_step(step) for step in verdict.steps],
        ),
    }
    return data


def _inconclusive(verdict: PropertyVerdict) -> Data:
    return {"doubtful": True} if verdict.inconclusive else {}


def _step(step: TraceStep, short: bool = False) -> Data:
    """Return a step with its handlers and location. `short` omits the file's directory."""
    data: Data = {"from": step.source, "to": step.target, "handlers": list(step.takers)}
    return {**data, **_location(step.location, short)}


def _location(span: Span | None, short: bool = False) -> Data:
    if span is None:
        return {}
    path = span.source.path
    return {**({"file": Path(path).name if short else path} if path else {}), "line": span.line}


def _finding(found: Finding) -> Data:
    return {
        "status": found.status,
        "message": found.sentence,
        **({"demand": found.prop, "verdict": found.verdict} if found.prop else {}),
        **_nonempty(calls=list(found.calls), steps=list(found.steps)),
        **dict(found.remarks),
        **_policy_fields(found),
        **_search_fields(found),
        **_location(found.location),
    }


def _search_fields(finding: Finding) -> Data:
    if not (finding.writers and finding.verdict in (CHECKED, UNCHECKED)):
        return {}
    committed = len(finding.writers) - len(finding.idle_writers)
    return {"committed_handlers": committed, "never_committed": list(finding.idle_writers)}


def _policy_fields(finding: Finding) -> Data:
    fields = _nonempty(bypassed_by=list(finding.bypassed_by))
    if finding.proved:
        fields["proved"] = finding.proved
    return fields


def _certified(found: Finding) -> Data:
    has_proof = found.verdict == PROVED or (found.proved and found.status == "pass")
    remarks = {key: text for key, text in found.remarks if has_proof or key == "proof"}
    data = {"demand": found.prop, "passed": found.status != "fail", "verdict": found.verdict}
    data |= _policy_fields(found)
    remarks |= {"facts": found.facts} if found.facts else {}
    return {**data, **remarks, **_location(found.declared or found.location, short=True)}


def _replication_report(found: ReplicationReport) -> Data:
    """Return the replication checks of a machine or the cluster, with their diagrams."""
    return {
        "name": found.machine,
        "title": found.title,
        "checks": [
            {**_check(check), **_nonempty(diagram=list(diagram))} for check, diagram in found.checks
        ],
    }


def _findings(found: ReplicationReport) -> Data:
    return {"machine": found.machine, "checks": [_check(check) for check, _ in found.checks]}


def _diagnostic(found: Diagnostic) -> Data:
    return {
        "level": found.severity.value,
        "message": found.message,
        **_location(found.span),
        **({} if found.span is None else {"column": found.span.column}),
    }
