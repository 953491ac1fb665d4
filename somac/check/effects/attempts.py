"""Reports a `try` whose writes may satisfy a rule only together with a later write.

    let taken = try { debit(from, amount) }         // fails: the total has changed
    if taken.error == () { credit(to, amount) }

A `try` checks the foreign keys and enforced rules when it ends, and so before that later write.
"""

from collections.abc import Iterator, Sequence
from itertools import islice, product

from ...analyses.rule_checks import checked_rules
from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body, rule_body
from ...resolve.code.effects import Operation
from ...resolve.data_flow.rule_reads import RuleReads, rule_parts
from ..context import CheckContext, error

_WRITES = Effect.WRITE_SLOT | Effect.TRANSITION
_FIX = (
    "make both writes in one helper inside the `try`, or give the later one its own `try { … }?`;"
    " to show the rejection on a form, remove the `try` and give the route `rejected_to(handler)`"
)


def check_attempts(context: CheckContext) -> Iterator[Diagnostic]:
    """Check each `try` of the program that writes, except for those of tests and workflows."""
    program = context.program
    rules = [(cell, x) for cell, x in checked_rules(program) if x.enforced and not x.of_tenant]
    if not rules:
        return
    for body in (body for body in context.bodies if not _is_test(body)):
        for node in context.resolution.nodes(body):
            if isinstance(node, n.Try) and node.span not in program.generated_spans:
                yield from islice(_early_checks(context, body, node, rules), 1)


def _early_checks(
    context: CheckContext, body: Body, node: n.Try, rules: Sequence[tuple[n.Cell, n.DataRule]]
) -> Iterator[Diagnostic]:
    tried = [x for x in context.effects.within(body, walk(node)) if x.effects & _WRITES]
    if not tried:
        return
    for write, (cell, rule) in product(_later_writes(context, body, node, set()), rules):
        if _may_restore(rule, rule_parts(context.program, rule_body(cell, rule)), tried, write):
            place = f"{write.node.span.source.path}:{write.node.site.line}"
            message = f'this `try` checks "{rule.name}" before the write at {place}'
            message += ", which may be needed to satisfy it"
            yield error("E604", "invalid_rejection", message, node, _FIX)


def _is_test(body: Body) -> bool:
    return body.is_test or body.cell.kind == "test"


def _later_writes(
    context: CheckContext, body: Body, node: n.Node, seen: set[int]
) -> Iterator[Operation]:
    """Yield the writes outside any `try` that follow a node in its body, and in the callers."""
    graph = context.effects.graph
    pending, visited = [(body, part) for part in _following(body.root, node) or ()], set[int]()
    for owner, part in pending:  # grows during iteration
        for inner in walk(part, lambda other: not isinstance(other, n.Try)):
            if (own := context.effects.at(owner, inner)) and own.effects & _WRITES:
                yield own
            for callee in (edge.callee for edge in graph.edges_at(owner, inner)):
                if id(callee.root) not in visited:
                    visited.add(id(callee.root))
                    pending.append((callee, callee.root))
    if id(body.root) not in seen:
        seen.add(id(body.root))
        for edge in (edge for edge in graph.callers(body) if not _is_test(edge.caller)):
            yield from _later_writes(context, edge.caller, edge.node, seen)


def _following(root: n.Node, node: n.Node) -> list[n.Node] | None:
    """Return the code that runs after `node` within `root`, or None if that does not contain it."""
    if root is node:
        return []
    parts = children(root)
    for at, part in enumerate(parts):
        if (rest := _following(part, node)) is not None:
            is_branch = at > 0 and isinstance(root, n.If | n.Match)
            return rest if is_branch else [*rest, *parts[at + 1 :]]
    return None


def _may_restore(
    rule: n.DataRule, parts: Sequence[RuleReads], tried: Sequence[Operation], later: Operation
) -> bool:
    if REFERENCES in rule.annotations:
        child, parent = (read.member for read in parts[0].reads[:2])
        if _writes(later, child) and any(_writes(x, parent) and x.name == "delete" for x in tried):
            return not any(_writes(x, child) and not x.args for x in tried)  # else it cascades
        is_update = bool(later.args) and isinstance(later.args[-1], n.Update | n.Merge)
        is_insert = _writes(later, parent) and later.name == "set" and not is_update
        return is_insert and any(_writes(x, child) and x.name == "set" for x in tried)
    for part in parts:
        is_per_row = bool(part.over) and not part.reads[1:]
        members = [] if is_per_row else [read.member for read in part.reads]
        is_tried = any(_writes(write, member) for write in tried for member in members)
        if is_tried and any(_writes(later, member) for member in members):
            return True
    return False


def _writes(write: Operation, member: n.Slot | n.Machine) -> bool:
    return write.slot[1] is member if write.slot else isinstance(member, n.Machine)
