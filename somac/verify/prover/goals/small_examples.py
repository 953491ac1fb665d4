"""Finds a small, complete state from which a step breaks a rule, so that a node can try it.

The counterexample of a failed induction is no such state. Its sums have a rest without rows, its
loops skip to arbitrary data, and the other rules hold only at the keys that the step touches. Here
each table has a few rows, all known facts hold for all of them, and loops are unrolled.
"""

from collections.abc import Iterator, Sequence
from copy import copy
from decimal import Decimal

from ..invariants.descriptions import Model, describe_failure, literal
from ..invariants.induction import OutOfResources
from ..invariants.properties import KEY, Property
from ..invariants.queries import GOAL, Fact
from ..limits import EXAMPLE_BOUNDS, EXAMPLE_KEYS, EXAMPLE_NUMBERS, EXAMPLE_RESOURCES
from ..memory_model.context import Context
from ..memory_model.finite_sums import FiniteSums, finiteness, is_example_key, keys_of_table
from ..memory_model.state import BEFORE, HAS
from ..results import ANY_VALUE, Example, ExampleVariant, Obstacle
from ..smt import terms as t
from ..smt.solver import Script, Solver
from ..smt.terms import Term
from ..symbolic.axioms import axioms
from ..symbolic.execution import Checkpoint
from ..symbolic.steps import Step
from .example_values import ExampleValues
from .hints import culprit, may_break

_FINITE = ("slot", "log", "machine", "jobs")
"""The kinds of table with a few rows. Any number of ids may have been drawn."""


def small_example(
    context: Context, original: Step, rule: Property, facts: Sequence[Fact], solver: Solver
) -> Obstacle | None:
    """Return a hint with an example, or None if no small state has one.

    The first of the `facts` is the violation of the rule. The state has none of them.
    """
    step = copy(original)
    step.translate(context, "example", unrolls=True)
    sums, tables = FiniteSums(), context.tables.by_name
    goal = sums.expand(t.substitute(facts[0].at(step.result), KEY, GOAL))
    before = sums.expand(t.substitute(facts[0].at(Checkpoint(t.TRUE, BEFORE)), KEY, GOAL))
    commits = sums.expand(step.result.condition)
    required = [goal, commits, *map(sums.expand, _conditions(step, facts))]
    required += finiteness(required, [name for name in tables if tables[name].kind in _FINITE])
    values = ExampleValues(context, step, required)
    required += axioms([*required, *values.terms], tables)
    script = Script()
    for term in required:
        script.require(term)
    for term in (before, *values.terms):
        script.name(term)
    solver.load(script, [])
    preferences = _Preferences(solver, step)
    if not preferences.add("true"):
        return None
    _prefer_small(preferences, script, goal)
    model = Model(solver, script)
    model.spell_out(script.terms)
    # The fields that have satisfied the rule also matter, but not that a row was missing.
    satisfying = (term for term in model.deciding(before) if not _is_row_test(term))
    involved = list(dict.fromkeys((*model.deciding(goal), *satisfying)))
    # Without the numbers that let the call pass its guards, the state would seem to be rejected.
    guarded = (term for term in model.deciding(commits) if _is_shown_number(term))
    shown = list(dict.fromkeys((*involved, *guarded)))
    example = values.example(model)
    return Obstacle(
        "induction",
        may_break(step),
        culprit(rule, step, involved, model),
        _call_text(context, step, example),
        describe_failure(step, shown, model, tables, rule.uses_id)[1],
        step.name,
        example=example,
    )


def _is_row_test(term: Term) -> bool:
    return t.has_role(term, "column") and term.data.part == HAS


def _call_text(context: Context, step: Step, example: Example) -> str:
    """Return the call as a client makes it, with "…" for what does not matter."""
    assert step.body is not None
    assert step.body.handler is not None
    requests = context.program.requests(step.body.handler)
    named = zip(step.body.params, example.args, strict=True)
    return f"{step.name}({', '.join(_text(arg) for name, arg in named if name not in requests)})"


def _text(value: object) -> str:
    if isinstance(value, ExampleVariant):
        return value.name
    if isinstance(value, list):
        return f"[{', '.join(map(_text, value))}]"
    if isinstance(value, dict):
        fields = [f"{name}: {_text(x)}" for name, x in value.items() if x is not ANY_VALUE]
        return f"{{ {', '.join([*fields, '…'])} }}"
    if isinstance(value, Decimal):
        return str(value)
    return "…" if value is ANY_VALUE else "()" if value is None else literal(value)


def _conditions(step: Step, facts: Sequence[Fact]) -> Iterator[Term]:
    """Yield the conditions that the step runs from a state that has none of the facts."""
    for point in step.run.now.assumed:
        yield from _excluded([fact for fact in facts if fact.concerns(point)], point)
    yield from _excluded([fact for fact in facts[1:] if fact.is_rejected], step.result)
    for write in step.run.now.writes:
        if write.key and write.table.kind in _FINITE:
            keys = keys_of_table(write.table.name)
            yield t.implies(write.guard, t.or_(*(t.eq(write.key, key) for key in keys)))


def _excluded(facts: Sequence[Fact], point: Checkpoint) -> Iterator[Term]:
    for fact in facts:
        homes = [fact.home] if fact.home else sorted(fact.keyed)
        keys = [*keys_of_table(name) for name in homes]
        if not fact.home:  # It may be about an id without a row.
            keys.append(GOAL)
        for key in keys:
            yield t.implies(point.condition, t.not_(t.substitute(fact.at(point), KEY, key)))


class _Preferences:
    """The formulas that the solver's model satisfies besides its script."""

    def __init__(self, solver: Solver, step: Step) -> None:
        self._solver, self._step = solver, step
        self._limit = solver.spent + EXAMPLE_RESOURCES
        self._formulas: list[str] = []

    def add(self, formula: str) -> bool:
        """Keep a formula if it can hold with the earlier ones. The first must be decided."""
        if self._formulas and self._solver.spent > self._limit:
            return False
        outcome = self._solver.check(f"(and true {' '.join(self._formulas)} {formula})")
        if outcome == "unknown" and not self._formulas:
            raise OutOfResources(self._step)
        if outcome == "sat":
            self._formulas.append(formula)
        return outcome == "sat"

    def solve(self) -> None:
        """Make the solver have a model again."""
        if self._solver.check(f"(and true {' '.join(self._formulas)})") != "sat":
            raise OutOfResources(self._step)


def _prefer_small(preferences: _Preferences, script: Script, goal: Term) -> None:
    """Leave the solver with a model that has few rows, small numbers and exact products."""
    tests = (x for x in script.terms if x.op == "apply" and x.data.part in (HAS, "member"))
    optional = [has for has in tests if is_example_key(has.args[-1]) and not has.data.version]
    for key_index in reversed(range(EXAMPLE_KEYS)):
        same_index = [has for has in optional if has.args[-1].data.path[-1] == str(key_index)]
        absences = [f"(not {script.name(has)})" for has in same_index]
        if not preferences.add(f"(and true {' '.join(absences)})"):
            for absence in absences:
                preferences.add(absence)
    preferences.add(_exact_products(script))
    numbers = [term for term in script.terms if _is_shown_number(term)]

    def bound(terms: Sequence[Term]) -> bool:
        return any(preferences.add(_within(script, terms, *bounds)) for bounds in EXAMPLE_BOUNDS)

    if not bound(numbers):  # Some number has to be large, but the others need not be.
        deciding = set(t.subterms([goal]))
        for number in sorted(numbers, key=lambda term: term not in deciding)[:EXAMPLE_NUMBERS]:
            bound([number])
    preferences.solve()


def _exact_products(script: Script) -> str:
    """Return the formula that each product has a small factor, which makes it linear and exact."""
    products = []
    for term in (term for term in script.terms if t.is_call(term, "product")):
        name, (a, b) = script.name(term), map(script.name, term.args)
        cases = (
            f"(and (= {small} {factor}) (= {name} (* {factor} {other})))"
            for small, other in ((a, b), (b, a))
            for factor in range(EXAMPLE_BOUNDS[0][1] + 1)
        )
        products.append(f"(or {' '.join(cases)})")
    return f"(and true {' '.join(products)})"


def _is_shown_number(term: Term) -> bool:
    is_value = t.has_role(term, "column") or t.has_role(term, "input")
    return (is_value and term.sort in ("Int", "Real")) or t.is_call(term, "key_number")


def _within(script: Script, numbers: Sequence[Term], lowest: int, highest: int) -> str:
    """Return the formula that these are whole numbers between two bounds."""
    tests = []
    for number in numbers:
        name = script.name(number)
        least = 1 if t.is_call(number, "key_number") else lowest
        bound = f"(- {-least})" if least < 0 else least
        tests.append(f"(<= {bound} {name} {highest})")
        if number.sort == "Real":
            tests.append(f"(is_int {name})")
    return f"(and true {' '.join(tests)})"
