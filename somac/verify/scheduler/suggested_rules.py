"""Checks a rule that the prover would suggest, in the form in which the user would paste it."""

from dataclasses import replace

from ...check import check
from ...frontend import nodes as n
from ...frontend.ast_walk import rewrite, walk
from ...frontend.declarations.row_rules import expanded
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.linking.slot_names import resolve_slot_names
from ...frontend.parser import parse
from ...frontend.program import Program, sections, slots_of
from ...frontend.source import Source
from ...frontend.syntax.shorthands import optional_chain
from ...manifest import Manifest
from ..prover.budget import WorkBudget
from ..prover.goals.program_proofs import ProgramProofs
from ..search import PriorResults, SearchBudget, explore
from .options import RunOptions, run_resources

_NAME = "the suggested rule"


def is_helpful(
    program: Program, manifest: Manifest, source: str, goal: str, options: RunOptions
) -> bool:
    """Return whether an enforced rule compiles, rejects no explored call, and proves `goal`."""
    extended = _with_rule(program, source.partition("[enforced]")[2])
    if extended is None:
        return False
    enforced = extended.with_cells(tuple(map(_with_enforcement, extended.cells)))
    if any(one.severity is Severity.ERROR for one in check(enforced, manifest)):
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


def _with_rule(program: Program, condition: str) -> Program | None:
    """Return the program with one more rule, or None if that is not valid."""
    module = parse(Source(_NAME, f'cell Rules {{ rule "{_NAME}" {condition}\n}}')).module
    if module is None:
        return None
    rule = rewrite(sections(module.cells[0], n.DataRule)[0], optional_chain)
    if (owner := _owner(program, rule)) is None:
        return None
    resolved = expanded(program, owner, resolve_slot_names(program, owner, rule))
    if isinstance(resolved, Diagnostic):
        return None
    extended = replace(owner, sections=(*owner.sections, resolved))
    return program.with_cells(tuple(extended if cell is owner else cell for cell in program.cells))


def _owner(program: Program, rule: n.DataRule) -> n.Cell | None:
    """Return the cell that a rule belongs to: the one with the most slots that the rule names.

    If the rule calls `get_status`, cells with a state machine take precedence.
    """
    names = {node.name for node in walk(rule) if isinstance(node, n.Name)}
    reads_state = any(isinstance(node, n.Call) and node.name == "get_status" for node in walk(rule))

    def fit(cell: n.Cell) -> tuple[bool, int]:
        sites = bool(sections(cell, n.Machine))
        qualified = (name for name in names if name.partition(".")[0] == cell.name)
        return reads_state and sites, len(names & {*slots_of(cell), *qualified})

    return max(program.live, key=fit, default=None)


def _with_enforcement(cell: n.Cell) -> n.Cell:
    def enforced(part: n.Section) -> n.Section:
        if isinstance(part, n.DataRule) and part.name == _NAME:
            return replace(part, annotations=(*part.annotations, "enforced"))
        return part

    return replace(cell, sections=tuple(map(enforced, cell.sections)))
