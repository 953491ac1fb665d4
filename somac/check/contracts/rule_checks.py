"""Checks that each rule has a cheap check at commit, or says what to do without one.

See design/schemas.md.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from ...analyses.rule_checks import (
    PROVED,
    SCAN,
    UNCHECKED,
    CommitCheck,
    Obstacle,
    commit_check,
    impossibilities,
    scans,
    unfollowed,
)
from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections
from ...frontend.text_edits import Edit
from ...plan.pipelines import pipelines_of
from ...plan.references import referring_columns
from ...resolve.data_flow.rule_reads import rule_reads
from ..context import CheckContext, error

_KIND = "unenforceable_rule"
_PAY = f"`[{SCAN}]` to accept that cost"
_PROVE = f"`[{PROVED}]` to rely on a proof instead"
_SKIP = f"`[{UNCHECKED}]` to let writes break it"
_UP_TO_ENFORCED = re.compile(r'rule\s*"(?:[^"\\]|\\.)*"\s*\[[\w\s,]*?\benforced\b')


def check_rules(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the rules whose check at commit is impossible, or costly without a word about it."""
    program = context.program
    for cell in program.all_cells:
        for rule in sections(cell, n.DataRule):
            is_skipped = commit_check(program, rule) is CommitCheck.BY_PROOF
            if UNCHECKED in rule.annotations:
                yield from _contradictions(rule)
            elif not is_skipped or SCAN in rule.annotations:
                yield from _errors(program, cell, rule)


def _contradictions(rule: n.DataRule) -> Iterator[Diagnostic]:
    for word in (word for word in ("enforced", SCAN) if word in rule.annotations):
        message = f'rule "{rule.name}" is `{UNCHECKED}`, but `{word}` asks for its check'
        yield error("E572", _KIND, message, rule, "remove one of the two")


def _errors(program: Program, cell: n.Cell, rule: n.DataRule) -> Iterator[Diagnostic]:
    first_of_code: dict[str, Obstacle] = {}
    for obstacle in impossibilities(program, cell, rule):
        first_of_code.setdefault(obstacle.code, obstacle)
    yield from (_impossible(rule, obstacle) for obstacle in first_of_code.values())
    if first_of_code or {SCAN, REFERENCES, n.TENANT}.intersection(rule.annotations):
        return
    if scan := next(scans(program, cell, rule), None):
        yield _costly(rule, scan, f"{_PAY}, {_PROVE}, or {_SKIP}")
    elif link := next(_unindexed_links(program, cell, rule), None):
        yield _costly(rule, link, f"{_PAY}, or {_SKIP}")


def _impossible(rule: n.DataRule, obstacle: Obstacle) -> Diagnostic:
    head = f'rule "{rule.name}" cannot be checked at commit'
    other = f"or mark the rule {_PROVE}, or {_SKIP}"
    if REFERENCES in rule.annotations:
        head, other = f"foreign key {rule.name} cannot be enforced", "or remove `references`"
    elif asking := [word for word in rule.annotations if word in ("enforced", SCAN)]:
        other = f"or replace `[{', '.join(asking)}]` with {_PROVE}, or with {_SKIP}"
    message, fix = f"{head}: {obstacle.reason}", f"{obstacle.remedy}, {other}"
    return error(obstacle.code, _KIND, message, obstacle.node, fix)


def _costly(rule: n.DataRule, obstacle: Obstacle, choices: str) -> Diagnostic:
    message = f'rule "{rule.name}" is costly to check: {obstacle.reason}'
    if not rule.enforced:
        return error(obstacle.code, _KIND, message, obstacle.node, f"mark the rule {choices}")
    fix = f"add {_PAY}, or replace `[enforced]` with {_PROVE}, or with {_SKIP}"
    diagnostic = error(obstacle.code, _KIND, message, obstacle.node, fix)
    # Requests rely on this check, so paying for it is the only choice that keeps their meaning.
    written = _UP_TO_ENFORCED.match(rule.span.source.text, rule.span.start)
    if written is None or obstacle.node.site.source is not rule.span.source:
        return diagnostic
    return replace(diagnostic, edits=(Edit(written.end(), written.end(), f", {SCAN}"),))


def _unindexed_links(program: Program, cell: n.Cell, rule: n.DataRule) -> Iterator[Obstacle]:
    """Yield the references whose types no index can compare."""
    for read in rule_reads(program, cell, rule).reads:
        if read.parent and referring_columns(pipelines_of(program).code, read) is None:
            obstacle = unfollowed(read.parent, read)
            reason = f"{obstacle.reason}, because no index can compare the types of this reference"
            yield obstacle._replace(reason=reason)
