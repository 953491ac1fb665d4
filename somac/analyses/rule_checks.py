"""Decides whether a node checks a rule at commit, and at what cost (design/schemas.md)."""

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import REFERENCES
from ..frontend.expansion.builtin_types import tuple_key
from ..frontend.program import Program, per_program, sections
from ..frontend.syntax.printer import expr_text
from ..resolve.annotations.scale_settings import consistency_of, is_replicated, scale_of
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.annotations.unique_fields import unique_fields
from ..resolve.code.bodies import Body, rule_body
from ..resolve.data_flow.rule_aggregates import Balances, balances, has_only_links, may_add_floats
from ..resolve.data_flow.rule_reads import Read, RuleReads, is_range, may_be_null, rule_parts
from .field_changes import changing_write
from .rule_periods import periods_of

SCAN, UNCHECKED, PROVED = "scan", "unchecked", "proved"


class CommitCheck(Enum):
    """How a node checks a rule at commit."""

    CHEAP = auto()
    """The check reads only the written rows, and rows that it finds by key, reference or order."""
    SCAN = auto()
    """The check may read a whole slot, or all children of a parent."""
    BY_PROOF = auto()
    """The check would be costly or impossible, and a stored proof replaces it."""
    NONE = auto()
    """The rule is `[unchecked]`, or `soma check` rejects it because no check is possible."""


class Obstacle(NamedTuple):
    """Why a check is costly or impossible, and how the program could avoid that."""

    code: str
    node: n.Node
    reason: str
    remedy: str = ""


def commit_check(program: Program, rule: n.DataRule) -> CommitCheck:
    """Return how a node checks a rule of a program at commit."""
    return _commit_checks(program)[id(rule)]


def is_checked(program: Program, rule: n.DataRule) -> bool:
    """Return whether each commit checks a rule."""
    return commit_check(program, rule) in (CommitCheck.CHEAP, CommitCheck.SCAN)


def checked_rules(program: Program) -> list[tuple[n.Cell, n.DataRule]]:
    """Return the rules and foreign keys that each commit checks, with their cells."""
    rules = ((cell, rule) for cell in program.all_cells for rule in sections(cell, n.DataRule))
    return [(cell, rule) for cell, rule in rules if is_checked(program, rule)]


def rules_kept_by_proof(program: Program) -> list[tuple[n.Cell, n.DataRule]]:
    """Return the rules whose check a proof replaces, with their cells."""
    rules = ((cell, rule) for cell in program.all_cells for rule in sections(cell, n.DataRule))
    return [pair for pair in rules if commit_check(program, pair[1]) is CommitCheck.BY_PROOF]


@per_program
def checked_parts(program: Program) -> list[tuple[Body, RuleReads]]:
    """Return the parts of all `checked_rules`."""
    bodies = (rule_body(cell, rule) for cell, rule in checked_rules(program))
    return [(body, part) for body in bodies for part in rule_parts(program, body)]


def parts_reading(program: Program, slot: n.Slot | None) -> list[tuple[Body, RuleReads]]:
    """Return the `checked_parts` that read `slot`, or with None, a state machine."""
    return _parts_by_slot(program).get(None if slot is None else id(slot), [])


@per_program
def _parts_by_slot(program: Program) -> dict[int | None, list[tuple[Body, RuleReads]]]:
    parts: dict[int | None, list[tuple[Body, RuleReads]]] = {}
    for body, part in checked_parts(program):
        members = (read.member for read in part.reads)
        for key in {id(member) if isinstance(member, n.Slot) else None for member in members}:
            parts.setdefault(key, []).append((body, part))
    return parts


@per_program
def _commit_checks(program: Program) -> dict[int, CommitCheck]:
    return {
        id(rule): _commit_check(program, cell, rule)
        for cell in program.all_cells
        for rule in sections(cell, n.DataRule)
    }


def _commit_check(program: Program, cell: n.Cell, rule: n.DataRule) -> CommitCheck:
    if UNCHECKED in rule.annotations:
        return CommitCheck.NONE
    if not rule.enforced and any(impossibilities(program, cell, rule)):
        return CommitCheck.BY_PROOF if PROVED in rule.annotations else CommitCheck.NONE
    if not any(scans(program, cell, rule)):
        return CommitCheck.CHEAP
    is_wanted = rule.enforced or SCAN in rule.annotations or PROVED not in rule.annotations
    return CommitCheck.SCAN if is_wanted else CommitCheck.BY_PROOF


# --- impossible checks ----------------------------------------------------------------------------


def impossibilities(program: Program, cell: n.Cell, rule: n.DataRule) -> Iterator[Obstacle]:
    """Yield the reasons why rejecting transactions is not enough to keep a rule."""
    if rule.of_tenant:  # it reads only the written row, or what a foreign key reads
        return
    for part in rule_parts(program, rule_body(cell, rule)):
        for _, node, _, name, _, slot in part.effects:
            name = f"{slot[1].name}.{name}" if slot else name
            reason = f"it uses `{name}`, but may only read slots and states"
            yield Obstacle("E114", node, reason, "store the value in a handler and read it here")
        if not part.effects:
            for node in part.other_uses:
                yield Obstacle(
                    "E115",
                    node,
                    "this use of `_id` does not determine which ids a write affects",
                    "use `_id` as a key, as in `slot.get(_id)`, or to select rows, as in"
                    " `slot.values |> filter(row => row.field == _id)`",
                )
        yield from _unguarded_changes(program, part, REFERENCES in rule.annotations)


def _unguarded_changes(program: Program, part: RuleReads, is_reference: bool) -> Iterator[Obstacle]:
    """Yield the data that can change without a transaction that sees all of it."""
    for read in part.reads:
        name, level = read.member.name, consistency_of(read.cell)
        if isinstance(read.member, n.Slot) and (is_reference or not _survives_removal(part, read)):
            for prop in slot_annotations(program, read.member).removing_rows:
                reason = f"`{prop}` removes rows of '{name}' by itself"
                yield Obstacle("E116", read.node, reason, "delete them in a handler")
        if _is_shared(program, read) and level != "strong":
            reason = f"with `consistency: {level}`, nodes accept writes to '{name}' independently"
            yield Obstacle("E116", read.node, reason, "declare `consistency: strong`")
    for test, kind in ((_is_shared, "replicated"), (_is_persistent, "persistent")):
        having = [read for read in part.reads if test(program, read)]
        for read in (read for read in part.reads if having and not test(program, read)):
            reason = f"'{having[0].member.name}' is {kind}, but '{read.member.name}' is not"
            yield Obstacle("E116", read.node, reason, f"make both {kind}")


def _survives_removal(part: RuleReads, read: Read) -> bool:
    """Return whether a part still holds when a row of a read expires or is evicted."""
    is_own_row = part.over and read.member is part.reads[0].member and read.rows == "key"
    return bool(is_own_row or read.quantifier or part.over == n.CHANGES)


def _is_shared(program: Program, read: Read) -> bool:
    if isinstance(read.member, n.Machine):
        return scale_of(read.cell) is not None
    return is_replicated(program, read.cell, read.member)


def _is_persistent(program: Program, read: Read) -> bool:
    """Return whether data survives a restart."""
    if isinstance(read.member, n.Machine):
        return True
    return slot_annotations(program, read.member).persistent


# --- costly checks --------------------------------------------------------------------------------


def scans(program: Program, cell: n.Cell, rule: n.DataRule) -> Iterator[Obstacle]:
    """Yield the reads with which the check of one write may cover a whole slot or group."""
    if rule.of_tenant or REFERENCES in rule.annotations:
        return
    body = rule_body(cell, rule)
    for part in rule_parts(program, body):
        if periods_of(program, body, part):
            continue
        yield from _ranges(program, body, part)
        subjects = [read for read in part.reads if read.rows != "any"]
        for read in part.reads:
            if subjects and read.is_watched and read.rows == "any" and not read.link:
                yield unfollowed(subjects[0], read)
            elif read.parent is not None and not _has_indexes(program, read.parent):
                yield unfollowed(read.parent, read)
            elif subjects and read.parent and not read.skips_null and _is_optional(program, read):
                reason = (
                    f"a row of '{read.member.name}' without `{read.field}` would check every row"
                    f" of '{subjects[0].member.name}', unless the selection tests it with `!= ()`"
                )
                yield Obstacle("E571", read.node, reason)
            elif read.is_watched and (children := _referrers(program, read)):
                yield from _parent_changes(program, read, children)


def _referrers(program: Program, read: Read) -> Read | None:
    """Return the read of which many rows may lead to the one row that `read` gets."""
    if is_range(read.operation) and not _selects_one_row(program, read):
        return None
    while (referrer := read.parent) is not None:
        has_fixed_key = referrer.rows == "any" and referrer.operation == "get" and not referrer.link
        if not (has_fixed_key or _is_one_to_one(program, read, referrer)):
            return referrer
        read = referrer
    return None


def _is_one_to_one(program: Program, read: Read, referrer: Read) -> bool:
    """Return whether a link consists of the whole key, or of unique fields, of its own row."""
    origins = [*(read.link or {}).values(), *(origin for _, origin in read.further_links)]
    if not isinstance(referrer.member, n.Slot) or any(x.in_key and not x.steps for x in origins):
        return True
    steps = {origin.steps[0] for origin in origins if len(origin.steps) == 1}
    key_parts = range(len(referrer.member.type.args[0].args)) if tuple_key(referrer.member) else ()
    identities = [key_parts, *unique_fields(program, referrer.member)]
    return any(identity and steps.issuperset(identity) for identity in identities)


def _parent_changes(program: Program, read: Read, children: Read) -> Iterator[Obstacle]:
    """Yield the writes that change what a rule uses of a row, and so check all its children."""
    if not isinstance(read.member, n.Slot):
        return
    used_fields = [""] if read.uses is None else sorted(read.uses - {""})
    for field in used_fields:
        if write := changing_write(program, read.member, field):
            changed = f"`{field}` of a row" if field else "a row"
            reason = (
                f"`{read.member.name}.set({expr_text(write.args[0])}, …)` in"
                f" {write.body.cell.name}.{write.body.name} can change {changed}, which would check"
                f" all rows of '{children.member.name}' that refer to it"
            )
            yield Obstacle("E571", read.node, reason)


def _is_optional(program: Program, read: Read) -> bool:
    """Return whether a read selects the rows of a record type by a field that may be `()`."""
    rows = read.member.type.args[-1:] if isinstance(read.member, n.Slot) else ()
    is_typed = any(row.name in program.records for row in rows)
    return bool(read.field) and is_typed and may_be_null(program, read, read.field or "")


def unfollowed(subject: Read, read: Read) -> Obstacle:
    """Return the obstacle that no index leads from a row of `read` back to those of `subject`."""
    reason = f"a write to '{read.member.name}' would check every row of '{subject.member.name}'"
    return Obstacle("E571", read.node, reason)


def _ranges(program: Program, body: Body, part: RuleReads) -> Iterator[Obstacle]:
    """Yield the ranges that one evaluation reads."""
    sums = balances(program, body, part)
    exception = sums and _full_sum(program, part, sums)
    if sums and not exception:
        return
    for read in part.reads[bool(part.over) :]:
        if is_range(read.operation) and not _selects_one_row(program, read):
            rows = f"all rows of '{read.member.name}'"
            if read.field is not None and _has_indexes(program, read):
                column = f"key[{read.key_part}]" if read.key_part is not None else read.field
                rows += f" with the same `{column}`" if column else " with the same value"
            reason = f"a write would read {rows}"
            yield Obstacle("E571", read.node, f"{reason}, {exception}" if exception else reason)


def is_checked_by_change(program: Program, body: Body, part: RuleReads) -> bool:
    """Return whether a correct write to a stored parent reads only the children that it writes."""
    sums = balances(program, body, part)
    return sums is not None and not _full_sum(program, part, sums)


def _full_sum(program: Program, part: RuleReads, sums: Balances) -> str:
    """Return when or why a correct write needs a whole sum, or "" if only a new parent does."""
    if any(test.is_guarded for test in sums.equalities):
        return "whenever the rule begins to apply to a row"
    for total in sums.sums:
        read = total.read
        origins = (read.link or {}).values()
        is_own_slot = read.parent is not None and read.parent.member is read.member
        if is_own_slot and any(origin.steps == (read.field,) for origin in origins):
            return "because the rule is about each row of the group, and not about its parent"
        if may_add_floats(program, total):
            return "because a sum of Floats depends on the order of its rows"
        if not has_only_links(program, total):
            return "whenever a value changes that the sum takes from outside"
        if total.selector and not _has_indexes(program, read):
            return "because an encrypted slot has no index"
    return ""


def _selects_one_row(program: Program, read: Read) -> bool:
    if not (isinstance(read.member, n.Slot) and _has_indexes(program, read)):
        return False
    if read.selector and read.field is None:  # it compares the whole key
        return True
    selected = {read.field, *(name for name, _ in read.further_links)}
    return any(selected.issuperset(fields) for fields in unique_fields(program, read.member))


def _has_indexes(program: Program, read: Read) -> bool:
    if not isinstance(read.member, n.Slot) or read.member.type.name == "List":
        return False
    return not slot_annotations(program, read.member).is_encrypted_on_disk
