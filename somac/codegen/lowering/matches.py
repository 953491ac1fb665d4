"""Lowers `match` to a chain of `if` statements.

match n {                       if n == 0:
    0 -> "none"         →           return "none"
    _ -> "some"                 else:
}                                   return "some"
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ..analysis import kinds as k
from ..python.py_expr import (
    ATOM,
    DROP,
    UNIT,
    Dest,
    PyExpr,
    into,
)
from .patterns import Binding, pattern_bindings, pattern_tests
from .state import Lowering, is_own_temporary
from .syntax import needs_statements


def match_value(lowering: Lowering, node: n.Match) -> PyExpr:
    kind = lowering.kind(node)
    match node:
        # `x ?? fail(…)` and `T { ...r }` do not branch, and end with the variable of their value.
        case n.Match(_, (n.Arm((pattern,), _, n.Block((first, n.ExprStmt(result)))),), sugar=True):
            _bind(lowering, pattern_bindings(lowering, pattern, _subject(lowering, node).text))
            with lowering.out.on_line_of(node.span):
                lowering.block((first,), DROP)
            return lowering.expr(result)._replace(kind=kind)
    name = lowering.branch_target(node)
    deliver_match(lowering, node, into(name))
    return PyExpr(name, kind, constant=True, pure=True)


def deliver_match(lowering: Lowering, node: n.Match, dest: Dest) -> bool:
    subject = _subject(lowering, node)
    arms = list(node.arms)
    if lowering.types.must_match(node):
        arms.append(_failing_arm(lowering, node, subject))
    with lowering.out.on_line_of(node.span):
        return _arms(lowering, arms, subject, dest, chained=False)


def _subject(lowering: Lowering, node: n.Match) -> PyExpr:
    """Evaluate the subject, and return a name for it that the arms can read repeatedly."""
    subject = lowering.expr(node.subject)
    if is_own_temporary(node.subject, subject):
        return subject
    named = subject.text.isidentifier()  # Python warns about `5 is True`
    named = named and (subject.static == "Value" or not lowering.dynamic_annotation(subject.kind))
    if named and subject.constant and subject.level == ATOM:
        return subject
    if subject.kind == k.UNIT:
        return lowering.spill(subject, node.subject)
    name = lowering.temp_for(node.subject)
    typed = (
        f": {lowering.use('Value')}"
        if subject.kind == k.MAP
        else lowering.dynamic_annotation(subject.kind)
    )
    lowering.out.add(f"{name}{typed} = {subject.text}")
    return PyExpr(name, subject.kind, constant=True, pure=True)


def _failing_arm(lowering: Lowering, node: n.Match, subject: PyExpr) -> n.Arm:
    """Return the last arm of an exhaustive `match`, for a value of another type or version."""
    failure = n.Unit(span=node.span)
    lowering.synthetic.append(failure)
    ex = lowering.fail(f"ops.no_arm({subject.text})")
    lowering.substitutes[id(failure)] = ex
    return n.Arm((n.Wildcard(),), None, failure, span=node.span)


def _arms(
    lowering: Lowering, arms: Sequence[n.Arm], subject: PyExpr, dest: Dest, chained: bool
) -> bool:
    """Lower the remaining arms. `chained` means that they continue an open `if` chain."""
    if not arms:
        return _no_arm(lowering, dest, chained)
    arm, rest = arms[0], arms[1:]
    if arm.guard is not None:  # an arm whose pattern is only tested must not count as executed
        lowering.out.span = arm.span
    tests = [pattern_tests(lowering, p, subject.text, subject.kind) for p in arm.patterns]
    bound = [pattern_bindings(lowering, p, subject.text) for p in arm.patterns]
    if any(bound) and (len(arm.patterns) > 1 or arm.guard is not None):
        return _flagged_arm(lowering, arm, tests, bound, rest, subject, dest, chained)
    condition = _either(tests)
    if arm.guard is not None and needs_statements(arm.guard):
        return _flagged_arm(lowering, arm, tests, bound, rest, subject, dest, chained)
    guard = _plain_guard(lowering, arm)
    if guard is not None:
        if guard[1]:
            return _flagged_arm(lowering, arm, tests, bound, rest, subject, dest, chained)
        condition = f"{condition} and {guard[0]}" if condition else guard[0]
    if not condition:
        return _last_arm(lowering, arm, bound[0], dest, chained)
    with lowering.out.suite(f"{'elif' if chained else 'if'} {condition}:"):
        ends = _body(lowering, arm, bound[0], dest)
    return _arms(lowering, rest, subject, dest, chained=True) and ends


def _no_arm(lowering: Lowering, dest: Dest, chained: bool) -> bool:
    if dest.kind == "drop":
        return False
    if not chained or dest.kind == "return":
        return lowering.deliver(UNIT, dest)
    with lowering.out.suite("else:"):
        return lowering.deliver(UNIT, dest)


def _last_arm(
    lowering: Lowering, arm: n.Arm, bound: Sequence[Binding], dest: Dest, chained: bool
) -> bool:
    if not chained:
        return _body(lowering, arm, bound, dest)
    with lowering.out.suite("else:"):
        return _body(lowering, arm, bound, dest)


def _body(lowering: Lowering, arm: n.Arm, bound: Sequence[Binding], dest: Dest) -> bool:
    _bind(lowering, bound)
    if isinstance(arm.body, n.Block):
        return lowering.block(arm.body.statements, dest)
    lowering.out.span = arm.body.span
    return lowering.deliver_expr(arm.body, dest)


def _plain_guard(lowering: Lowering, arm: n.Arm) -> tuple[str, bool] | None:
    """Return the guard's Python condition and whether it needs statements, or None."""
    if arm.guard is None:
        return None
    with lowering.out.capture() as lines:
        text = lowering.truth(lowering.expr(arm.guard)).at(4)
    return text, bool(lines)


def _flagged_arm(
    lowering: Lowering,
    arm: n.Arm,
    tests: Sequence[list[str]],
    bound: Sequence[list[Binding]],
    rest: Sequence[n.Arm],
    subject: PyExpr,
    dest: Dest,
    chained: bool,
) -> bool:
    """Lower an arm that does not fit one condition, using a flag to record that it matched."""
    if chained:
        with lowering.out.suite("else:"):
            return _flagged_arm(lowering, arm, tests, bound, rest, subject, dest, False)
    if len(tests) == 1 and not tests[0] and arm.guard is not None:
        _bind(lowering, bound[0])
        return _conditional_arm(
            lowering, lowering.truth(lowering.expr(arm.guard)).text, arm, rest, subject, dest
        )
    flag = lowering.temp("taken")
    lowering.out.add(f"{flag} = False")
    for i, (test, names) in enumerate(zip(tests, bound, strict=True)):
        with lowering.out.suite(f"{'elif' if i else 'if'} {_either([test]) or 'True'}:"):
            _bind(lowering, names)
            if len(tests) == 1 and arm.guard is not None:
                lowering.out.add(f"{flag} = {lowering.bool_of(lowering.expr(arm.guard)).text}")
            else:
                lowering.out.add(f"{flag} = True")
    if len(tests) > 1 and arm.guard is not None:
        with lowering.out.suite(f"if {flag}:"):
            lowering.out.add(f"{flag} = {lowering.bool_of(lowering.expr(arm.guard)).text}")
    return _conditional_arm(lowering, flag, arm, rest, subject, dest)


def _bind(lowering: Lowering, bound: Sequence[Binding]) -> None:
    for name, value in bound:
        lowering.out.add(f"{name} = {value}")


def _conditional_arm(
    lowering: Lowering,
    condition: str,
    arm: n.Arm,
    rest: Sequence[n.Arm],
    subject: PyExpr,
    dest: Dest,
) -> bool:
    """Emit the arm's body under `condition`, and the remaining arms under `else`."""
    with lowering.out.suite(f"if {condition}:"):
        ends = _body(lowering, arm, (), dest)
    with lowering.out.suite("else:"):
        return _arms(lowering, rest, subject, dest, chained=False) and ends


def _either(tests: Sequence[list[str]]) -> str:
    """Return the condition that any of the patterns matches, or "" if one is irrefutable."""
    if any(not test for test in tests):
        return ""
    joined = [" and ".join(test) for test in tests]
    if len(joined) == 1:
        return joined[0]
    options = (f"({text})" if test[1:] else text for test, text in zip(tests, joined, strict=True))
    return f"({' or '.join(options)})"
