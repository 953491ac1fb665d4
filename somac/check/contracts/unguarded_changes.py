"""Reports the rules and invariants that expiry or replication breaks without a commit."""

from collections.abc import Iterator

from ...analyses.rule_checks import UNCHECKED
from ...frontend import nodes as n
from ...frontend.ast_walk import conjuncts
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections
from ...resolve.annotations.scale_settings import consistency_of, is_replicated
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body, rule_body
from ...resolve.data_flow.rule_reads import Read, is_range, rule_parts
from ..context import CheckContext, error
lazy from ...flow import values as v
lazy from ...flow.calls import FALSE, CallEvaluator, Outcome, parts
lazy from ...flow.folding import Folder
lazy from ...flow.typed_values import as_number
lazy from ..access.call_shapes import writes_to

EXCEPT_EXPIRY = "except_expiry"
_KIND = "unenforceable_rule"


def check_expiring_rows(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each rule that restricts the deletion of rows which expire or are evicted."""
    program = context.program
    for cell in program.all_cells:
        for rule in (rule for rule in sections(cell, n.DataRule) if rule.of_changes):
            if rule.of_tenant or {UNCHECKED, EXCEPT_EXPIRY}.intersection(rule.annotations):
                continue
            body = rule_body(cell, rule)
            slots = [read.member for read in rule_parts(program, body)[0].reads[:1]]
            for slot in (slot for slot in slots if isinstance(slot, n.Slot)):
                removing = slot_annotations(program, slot).removing_rows
                if removing and _restricts_deletions(program, body):
                    message = (
                        f'rule "{rule.name}" restricts deletions, but `{removing[0]}` removes'
                        f" rows of '{slot.name}' without checking it"
                    )
                    fix = (
                        f"remove `{removing[0]}`, and delete old rows in a timer; if the rule is"
                        f" only about handlers, mark it `[{EXCEPT_EXPIRY}]`"
                    )
                    yield error("E616", _KIND, message, rule, fix)


def _restricts_deletions(program: Program, rule: Body) -> bool:
    """Return whether a rule about changes may be false if `old` is a row and `new` is `()`."""
    code = CallEvaluator(program)
    whole = code.call(rule, [])
    old, new, *_ = (x for x in code.outcomes if x.slot and x.operator == "get")
    assert isinstance(whole, Outcome)
    folder = Folder({new.digest: v.UNIT, v.equality(old, v.UNIT).digest: FALSE})
    test = folder.folded(whole.tests[0])
    # What remains may also be about the key alone, or be a constant that is not folded.
    reads = (x for x in parts(test, enters=lambda x: not _is_read(x)) if _is_read(x))
    is_about_data = any(read is not new and read.operator != "keys" for read in reads)
    return test.digest == FALSE.digest or is_about_data


def _is_read(value: v.Value) -> bool:
    return isinstance(value, Outcome) and value.operation is not None


def check_merged_invariants(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each invariant that two writes can break together, although each node accepts one."""
    program = context.program
    for cell in (x for x in program.all_cells if consistency_of(x) in ("eventual", "causal")):
        bodies = {id(body.root): body for body in context.bodies if body.cell is cell}
        for memory in sections(cell, n.Memory):
            if not any(is_replicated(program, cell, slot) for slot in memory.slots):
                continue
            for at, invariant in enumerate(memory.invariants):
                if at not in memory.local and (cause := _conflict(context, bodies[id(invariant)])):
                    message = (
                        f"with `consistency: {consistency_of(cell)}`, {cause} on two nodes can"
                        " break this invariant together"
                    )
                    fix = (
                        "declare `consistency: strong`; if each node need only check its own"
                        " writes, write `invariant [local] …`"
                    )
                    yield error("E617", _KIND, message, invariant, fix)


def _conflict(context: CheckContext, invariant: Body) -> str:
    """Return which writes may break an invariant. The last write to one row was valid, and wins."""
    program = context.program
    if n.Name("_slot_len") in context.nodes(invariant.root):
        return "writes to different rows"
    all_reads = [*part.reads for part in rule_parts(program, invariant)]
    for test in conjuncts(invariant.root):
        elsewhere = {*map(id, context.nodes(invariant.root))} - {*map(id, context.nodes(test))}
        reads = [x for x in all_reads if id(x.node) not in elsewhere and _is_replicated(program, x)]
        if any(_spans_rows(read, reads[0]) for read in reads):
            return "writes to different rows"
        slot = next((x.member for x in reads if x.operation not in ("has", "keys")), None)
        if isinstance(slot, n.Slot) and _has_harmful_increment(program, invariant, slot):
            return f"increments of '{slot.name}'"
    return ""


def _is_replicated(program: Program, read: Read) -> bool:
    return isinstance(read.member, n.Machine) or is_replicated(program, read.cell, read.member)


def _spans_rows(read: Read, first: Read) -> bool:
    """Return whether a read covers several rows at once, or another row than the first read."""
    if read.member is not first.member:
        return True
    if read.rows == "key" and first.rows == "key":
        return False
    return read.operation == "len" or is_range(read.operation) or read.node != first.node


def _has_harmful_increment(program: Program, invariant: Body, slot: n.Slot) -> bool:
    """Return whether nodes may add up changes of a counter (`counter_increments.py`) to a bound."""
    annotations = slot_annotations(program, slot)
    is_counter = [argument.name for argument in slot.type.args] == ["String", "Int"]
    if not is_counter or annotations.is_timed or annotations.immutable or annotations.evicts:
        return False
    test = CallEvaluator(program).call(invariant, [])
    is_minimum = test.operator in ("<", "<=") and as_number(test.operands[0]) is not None
    for write in writes_to(program, slot):
        value = write.args[-1]
        if (
            value.operator in ("+", "-")
            and id(slot) in write.call.shape(value.operands[0]).atom.slots
        ):
            only_raises = value.operator == "+" and (as_number(value.operands[1]) or 0) > 0
            if not (is_minimum and only_raises):
                return True
    return False
