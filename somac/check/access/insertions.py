"""Tells the writes that are meant to insert a row from those that may replace one.

    users.set(next_id(), user)                           the key is new
    require !users.has(name)  users.set(name, user)      the call has found no row

A doubtful key counts as new, because a false alarm costs more than a rare miss.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import takewhile

from ...flow import values as v
from ...flow.calls import SCOPE, Outcome, parts
from ...flow.typed_values import as_number
from ...flow.values import UNIT, Value
from ...frontend.catalogue.builtins import Effect
from .call_shapes import Step
from .stored_parts import stored_parts

_NOTHING = (UNIT.digest, v.apply("number 0").digest, v.apply("list").digest)


def facts_of(*conditions: Value) -> Iterator[Value]:
    """Yield the simplest conditions that follow from some."""
    for condition in conditions:
        opposite = v.negation(condition)
        if condition.operator == "&&":
            yield from facts_of(*condition.operands)
        elif opposite.operator == "||":
            yield from facts_of(*map(v.negation, opposite.operands))
        else:
            yield condition


def is_new(key: Value, new_keys: Collection[str] = (), is_exact: bool = True) -> bool:
    """Return whether a key has a part that no earlier call has had, so that it names no stored row.

    That is a drawn value, one more than a stored number, or one of the `new_keys` digests. The time
    is one too while it `is_exact`, and has not become a month, say.
    """
    if key.digest in new_keys:
        return True
    operands = key.operands
    if isinstance(key, Outcome) and key.operation:
        is_instant = is_exact and key.operation.effects & Effect.CLOCK and key.operator != "today"
        return bool(is_instant or key.operation.effects & (Effect.NEXT_ID | Effect.RANDOM))
    if isinstance(key, Outcome):
        is_exact &= key.operator == "to_string"
        if key.tests:  # the test of a filter is no part of its items
            operands = key.tests if key.operator == "map" else operands[:1]
    if key.operator == "if":
        test, *options = operands
        if test.operator == SCOPE:  # the loop that assigns it is running
            del options[1:]
        return all(is_new(x, new_keys, is_exact) for x in options if x.digest != UNIT.digest)
    if _is_increment(key) and any(stored_parts(key)):
        return True
    return any(is_new(operand, new_keys, is_exact) for operand in operands)


def inserts(write: Step, further_facts: Sequence[Value] = ()) -> bool:
    """Return whether a `set` is meant to insert, where its conditions and some others hold."""
    slot, key = write.outcome.slot, write.args[0]
    facts = list(facts_of(*write.call.code.known(write.position), *further_facts))
    earlier = takewhile(lambda step: step is not write, write.call.steps)
    deleted = (step.outcome for step in earlier if step.operation.name == "delete")
    if any(deletion.slot is slot and _is_about(deletion, key) for deletion in deleted):
        return True  # as when an order gets new lines in place of its old ones
    found = filter(None, (_empty_query(v.negation(fact)) for fact in facts))
    if any(query.slot is slot and _key(query) == key.digest for query in found):
        return False
    missed = list(filter(None, map(_empty_query, facts)))
    if any(_first_read(query).slot is slot and _is_about(query, key) for query in missed):
        return True
    # The key of a row that this call inserts into another slot is new in this one too.
    sets = [step.outcome for step in write.call.steps if step.operation.name == "set"]
    written = {(id(other.slot), _key(other)) for other in sets}
    new_keys = {_key(query) for query in missed if (id(query.slot), _key(query)) in written}
    if is_new(key, new_keys) or _is_counted(key, sets) or _was_searched(write):
        return True
    is_in_step = write.call.program.is_in_workflow(write.operation.node.span)
    return is_in_step and not write.call.shape(key).atom.paths  # an earlier step has made it


def _key(operation: Outcome) -> str:
    return operation.operands[0].digest if operation.operands else ""


def _is_increment(value: Value) -> bool:
    return value.operator == "+" and any(as_number(operand) == 1 for operand in value.operands)


def _is_counted(key: Value, writes: Sequence[Outcome]) -> bool:
    """Return whether a key has a stored number that the call increases."""
    increments = filter(_is_increment, parts(*(write.operands[-1] for write in writes)))
    counters = {(id(part.slot), part.field) for part in stored_parts(*increments)}
    return any((id(part.slot), part.field) in counters for part in stored_parts(key))


def _was_searched(write: Step) -> bool:
    """Return whether a key was chosen by looking for a free one, as a slug with a number is."""
    pieces = list(parts(write.args[0]))
    kept = {test.digest for x in pieces if isinstance(x, Outcome) for test in x.tests}
    tried = {x.digest for x in pieces} - kept
    for lookup in write.call.code.outcomes:
        if lookup.operator == "has" and lookup.slot is write.outcome.slot:
            has_left_loop = len(lookup.position.loops) > len(write.position.loops)
            if lookup.digest in tried or (has_left_loop and _key(lookup) == write.args[0].digest):
                return True
    return False


def _empty_query(fact: Value) -> Outcome | None:
    """Return the read of a slot, or the query on one, that has found nothing by a fact."""
    if fact.operator == "==":
        others = [side for side in fact.operands if side.digest not in _NOTHING]
        result = others[0] if len(others) == 1 else UNIT
    else:
        result = fact.operands[0] if fact.operator == "!" else UNIT
    return result if isinstance(result, Outcome) and _first_read(result).slot else None


def _stages(query: Outcome) -> Iterator[Outcome]:
    """Yield the parts of a query such as `any(filter(users.values, …), …)`, outermost first."""
    yield query
    if not query.slot and query.operands and isinstance(source := query.operands[0], Outcome):
        yield from _stages(source)


def _first_read(query: Outcome) -> Outcome:
    return [*_stages(query)][-1]


def _is_about(query: Outcome, key: Value) -> bool:
    """Return whether a query looks for any row, or for something that a key is made from."""
    tests = facts_of(*(*stage.tests for stage in _stages(query)))
    wanted = [*_first_read(query).operands, *(test for test in tests if test.operator == "==")]
    if not wanted:
        return not any(stage.tests for stage in _stages(query))
    own = {part.digest for part in parts(key) if part is key or not part.operands}
    return any(part.digest in own for part in parts(*wanted))
