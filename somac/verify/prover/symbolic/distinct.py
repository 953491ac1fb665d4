"""`distinct`, whose length is that of the List minus the repetitions of each value.

The repetitions are a sum over all values, so they depend only on the content of the List:

    len(distinct(xs)) == len(xs) - sum(value => max(count(xs, x => x == value) - 1, 0))
"""

from collections.abc import Iterator
from dataclasses import replace

from ....frontend import nodes as n
from ....typecheck import infer
from ..memory_model import values as v
from ..memory_model.values import BOOL, INT, STRING, UNIT, VARIANT, Value
from ..smt import terms as t
from ..smt.terms import ONE, ZERO, Term
from .evaluator import Evaluator
from .execution import Gap
from .keys import tuple_of


def distinct(code: Evaluator, items: Value, node: n.Node) -> Value:
    """Return a List with one item for each value."""
    run, gap = code.run, Gap("`distinct` of such items", node.site)
    with run.for_each() as position, run.for_each() as value:
        key = _compared_text(code, v.item_of(items, position), node)
    if key is None:
        is_kept, repetitions = run.unknown((v.LIST,)).member, run.fresh("Int", gap=gap)
        size = t.ite(t.le(ZERO, repetitions), _remaining(items.size, repetitions), items.size)
    else:
        occurrences = t.count(position, t.and_(items.member(position), t.eq(key, value)))
        repetitions = t.total(value, t.surplus(occurrences))
        is_counted = t.boolean(items.size.op == "sum")
        size = t.pure("distinct_length", "Int", items.size, repetitions, is_counted)
        is_first = t.eq(position, run.fresh("String", key))

        def is_kept(at: Term) -> Term:
            return t.substitute(is_first, position, at)

    result = v.of_list(size, lambda at: t.and_(items.member(at), is_kept(at)), items.item)
    is_unchanged = t.and_(items.identified, t.eq(size, items.size))
    return replace(
        result, declared=items.declared, identified=is_unchanged, identity=items.identity
    )


def _compared_text(code: Evaluator, item: Value, call: n.Node) -> Term | None:
    """Return a String that is equal for two items exactly if the runtime finds them equal."""
    if item.elements and tuple(item.cases) == (v.LIST,):
        is_plain = all(tuple(part.cases) in ((INT,), (STRING,)) for part in item.elements)
        parts = [part.number if part.may_be(INT) else part.atom for part in item.elements]
        return tuple_of(parts) if is_plain else None
    if tuple(item.cases) == (VARIANT,):
        program = code.context.program
        variants = program.sums.get(infer(program).of(call).element.name, {}).values()
        is_enum = variants and all(variant.shape == "unit" for variant in variants)
        return item.atom if is_enum else None
    is_scalar = item.cases and {*item.cases} <= {UNIT, BOOL, INT, STRING}
    return code.ops.text(item) if is_scalar else None


def _remaining(size: Term, repetitions: Term) -> Term:
    return t.ite(
        t.lt(repetitions, size), t.sub(size, repetitions), t.ite(t.lt(ZERO, size), ONE, ZERO)
    )


def surplus_axioms(term: Term, occurrences: Term) -> Iterator[Term]:
    yield t.eq(term, t.ite(t.le(occurrences, ZERO), ZERO, t.sub(occurrences, ONE)))


def length_axioms(term: Term, size: Term, repetitions: Term, is_counted: Term) -> Iterator[Term]:
    """Define the length, and state that a stored, given or counted List keeps one of its items.

    A List that code computes on a path that is not taken may have more positions than its size.
    """
    yield t.eq(term, _remaining(size, repetitions))
    if is_counted is t.TRUE or t.has_role(size, "column") or t.has_role(size, "input"):
        yield t.eq(term, t.sub(size, repetitions))
