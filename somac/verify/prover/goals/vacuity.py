"""Finds the proved rules that say nothing, because their condition never applies."""

from collections.abc import Callable, Iterator, Sequence

from ....frontend.base.spelling import misspelt, nearest
from ..invariants.descriptions import LemmaPrinter, literal
from ..invariants.facts import leaves
from ..invariants.properties import KEY, Property
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, HAS, WRITTEN
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic.steps import Step

_NEVER = "its condition never applies: "


def vacuity(
    context: Context, steps: Sequence[Step], rule: Property, is_never: Callable[[Term], bool]
) -> str:
    """Return why a rule is vacuous, or "". `is_never` proves that no state has a fact."""
    printer = LemmaPrinter(context.tables.by_name)
    read = list(dict.fromkeys(table for table, _ in rule.run.now.reads))
    if read and not any(context.types.at(table, ()) for table in read):
        slot = context.tables.owners[read[0].name]
        if read[0].kind == "slot" and context.types.at(context.tables.of("log", slot), ()):
            return f"{_NEVER}the records of `{read[0].name}` are in `{read[0].name}.list`"
        return f"{_NEVER}nothing is ever stored in `{read[0].name}`"
    for test, column in _comparisons(rule.violation):
        wanted, stored = test.args[1], _stored_strings(steps, column)
        if wanted.data in stored or not _is_condition(rule, test, misspelt(wanted.data, stored)):
            continue
        if is_never(t.and_(BEFORE.has(column.data.name, KEY), t.eq(column, wanted))):
            near = nearest(wanted.data, stored) or nearest(wanted.data.lower(), stored)
            near = wanted.data.lower() if wanted.data.lower() in stored else near
            fix = f"; did you mean {literal(near)}?" if near else ""
            return (
                f"{_NEVER}`{printer.location(column, ['…'])}` is never {literal(wanted.data)}{fix}"
            )
    # For a change, it is often the point of the rule that its condition cannot hold.
    *guards, claim = _conjuncts(rule.violation)
    condition = t.and_(*guards)
    is_guarded = _contents(condition) and not _columns(claim) <= _columns(condition)
    if is_guarded and not rule.change and is_never(condition):
        return f"{_NEVER}`{printer.lemma([condition])}` always holds"
    return ""


def _conjuncts(term: Term) -> list[Term]:
    if term.op == "not" and term.args[0].op == "or":
        return [*_conjuncts(t.not_(arg)) for arg in term.args[0].args]
    return [*_conjuncts(arg) for arg in term.args] if term.op == "and" else [term]


def _comparisons(term: Term) -> Iterator[tuple[Term, Term]]:
    """Yield the comparisons of a stored String with a literal, and their columns at `KEY`."""
    for test in t.subterms([term]):
        if test.op == "=" and test.args[1].op == "constant" and test.args[1].sort == "String":
            column = test.args[0]
            if t.has_role(column, "column") and len(column.args) == 1:
                yield test, t.apply(column.data._replace(version=""), "String", KEY)


def _is_condition(rule: Property, test: Term, near: str | None) -> bool:
    """Return whether a rule needs a test to hold somewhere, rather than forbids or allows that."""
    if _assuming(rule.violation, test, FALSE) is not FALSE:
        return near is not None and rule.violation.height > 0
    is_old = bool(test.args[0].data.version)
    is_counted = rule.violation.height > 0
    return bool(near or is_old or is_counted or _has_claim(_assuming(rule.violation, test, TRUE)))


def _assuming(term: Term, test: Term, truth: Term) -> Term:
    """Give the comparison of a column with a literal one outcome, for all rows."""
    wanted = test.args[0].data, test.args[1]
    return t.rewriter(
        lambda one, args: truth if one.op == "=" and (args[0].data, args[1]) == wanted else None
    )(term)


def _has_claim(rest: Term) -> bool:
    return bool(_contents(rest) or t.tables_of(rest)[1:])


def _columns(term: Term) -> set[tuple[object, ...]]:
    return {(*x.data[1:3], x.args) for x in t.subterms([term]) if t.has_role(x, "column")}


def _contents(term: Term) -> bool:
    columns = (x for x in t.subterms([term]) if t.has_role(x, "column"))
    return any(x.data.part not in (HAS, WRITTEN) for x in columns)


def _stored_strings(steps: Sequence[Step], column: Term) -> list[str]:
    """Return the literals that a column gets, or that the steps compare its new values with."""
    found: list[str] = []
    for step in steps:
        for write in step.run.now.writes:
            if write.table.name == column.data.name and write.value:
                own = list(leaves(v.descend(write.value, column.data.path, ()).atom))
                inputs = [x for x in own if t.has_role(x, "input")]
                tests = t.subterms([step.result.condition] if inputs else [])
                own += (x.args[1] for x in tests if x.op == "=" and x.args[0] in inputs)
                found += (x.data for x in own if x.op == "constant" and x.sort == "String")
    return found
