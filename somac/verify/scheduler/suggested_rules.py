"""Checks a rule that the prover would suggest, in the form in which the user would paste it."""

from dataclasses import replace

from ...check import check
from ...frontend import nodes as n
from ...frontend.diagnostics import Severity
from ...frontend.program import Program, sections
from ...manifest import Manifest
from ...properties.data_rules import with_rules
from ..prover.budget import WorkBudget
from ..prover.goals.program_proofs import ProgramProofs
from ..search import PriorResults, SearchBudget, explore
from .options import RunOptions, run_resources

_NAME = "the suggested rule"


def is_helpful(
    program: Program, manifest: Manifest, source: str, goal: str, options: RunOptions
) -> bool:
    """Return whether an enforced rule compiles, rejects no explored call, and proves `goal`."""
    only_new = replace(manifest, verify={"rules": {_NAME: source.partition("[enforced]")[2]}})
    extended, errors = with_rules(program, only_new)
    enforced = extended.with_cells(tuple(map(_with_enforcement, extended.cells)))
    if errors or any(one.severity is Severity.ERROR for one in check(enforced, manifest)):
        return False
    others = [rule.name for cell in program.all_cells for rule in sections(cell, n.DataRule)]
    prior = PriorResults(
        others, solve=lambda names, _: ProgramProofs(extended, manifest, None).candidates(names)
    )
    budget = SearchBudget(is_short=options.has_short_searches)
    findings = explore(extended, replace(manifest, verify={}), budget, prior).findings
    if not any(finding.prop == _NAME and finding.status == "pass" for finding in findings):
        return False
    prover = ProgramProofs(enforced, manifest, None)
    skipped = {prop.name for prop in prover.model.properties} - {goal}
    prover.begin(required=(), lists_lemmas=False, skipped=skipped)
    return prover.finish(None, WorkBudget(run_resources(program, manifest, options)))[goal].proved


def _with_enforcement(cell: n.Cell) -> n.Cell:
    def enforced(part: n.Section) -> n.Section:
        if isinstance(part, n.DataRule) and part.name == _NAME:
            return replace(part, annotations=(*part.annotations, "enforced"))
        return part

    return replace(cell, sections=tuple(map(enforced, cell.sections)))
