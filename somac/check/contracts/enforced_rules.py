"""Checks that rejecting transactions is enough to keep each `[enforced]` rule.

See design/schemas.md.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.annotations.scale_settings import consistency_of, is_replicated, scale_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.data_flow.rule_reads import Read, enforced_rules, rule_reads
from ..context import CheckContext, error

_KIND = "unenforceable_rule"
_REMOVE = "or remove `[enforced]`"


def check_enforced_rules(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the enforced rules that cannot be enforced."""
    return enforcement_errors(context.program)


def enforcement_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the errors of enforced rules. They also keep a program from running."""
    for cell in program.all_cells:
        for rule in enforced_rules(cell):
            if rule.of_tenant:  # it reads only the written row, or what a foreign key reads
                continue
            found = rule_reads(program, cell, rule)
            head = f'rule "{rule.name}" cannot be enforced'
            if REFERENCES in rule.annotations:
                head = f"foreign key {rule.name} cannot be enforced"
            for _, node, _, name, _, slot in found.effects[:1]:
                name = f"{slot[1].name}.{name}" if slot else name
                yield error(
                    "E114",
                    _KIND,
                    f"{head}: it uses `{name}`, but may only read slots and states",
                    node,
                    f"store the value in a handler and read it in the rule, {_REMOVE}",
                )
            if not found.effects:
                for node in found.other_uses[:1]:
                    yield error(
                        "E115",
                        _KIND,
                        f"{head}: this use of `_id` does not determine which ids a write affects",
                        node,
                        "use `_id` as a key, as in `slot.get(_id)`, or to select rows, as in"
                        f" `slot.values |> filter(row => row.field == _id)`, {_REMOVE}",
                    )
            if unguarded := next(_unguarded_changes(program, found.reads), None):
                read, reason, fix = unguarded
                other = "or remove `references`" if REFERENCES in rule.annotations else _REMOVE
                yield error("E116", _KIND, f"{head}: {reason}", read.node, f"{fix}, {other}")


def _unguarded_changes(program: Program, reads: Sequence[Read]) -> Iterator[tuple[Read, str, str]]:
    """Yield (read, reason, fix) for data that can change without a transaction that sees it all."""
    for read in reads:
        name, level = read.member.name, consistency_of(read.cell)
        if isinstance(read.member, n.Slot):
            for prop in slot_annotations(program, read.member).removing_rows:
                reason = f"`{prop}` removes rows of '{name}' by itself"
                yield read, reason, "delete them in a handler"
        if _is_shared(program, read) and level != "strong":
            reason = f"with `consistency: {level}`, nodes accept writes to '{name}' independently"
            yield read, reason, "declare `consistency: strong`"
    for test, kind in ((_is_shared, "replicated"), (_is_persistent, "persistent")):
        having = [read for read in reads if test(program, read)]
        for read in (read for read in reads if having and not test(program, read)):
            reason = f"'{having[0].member.name}' is {kind}, but '{read.member.name}' is not"
            yield read, reason, f"make both {kind}"


def _is_shared(program: Program, read: Read) -> bool:
    if isinstance(read.member, n.Machine):
        return scale_of(read.cell) is not None
    return is_replicated(program, read.cell, read.member)


def _is_persistent(program: Program, read: Read) -> bool:
    """Return whether data survives a restart."""
    if isinstance(read.member, n.Machine):
        return True
    return slot_annotations(program, read.member).persistent
