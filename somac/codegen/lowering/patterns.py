"""Lowers a pattern to the tests and bindings of a value.

[0, second]             →       isinstance(v, list), len(v) == 2, ops.matches(v[0], 0)
                                second = v[1]
"""

from typing import assert_never

from somart.core.model.http_options import OUTCOME_FIELDS

from ...frontend import nodes as n
from ...frontend.syntax.shorthands import is_unnamed
from ...resolve.web.request_tests import may_test_requests
from ..analysis import kinds as k
from ..analysis.kinds import INTS
from ..python.literals import float_literal, integer, string
from ..python.py_expr import PyExpr
from .failures import tested
from .files import pattern_field
from .state import Lowering

Binding = tuple[str, str]  # a variable name and the expression bound to it


def pattern_tests(
    lowering: Lowering, pattern: n.Pattern, context: str, kind: str = k.ANY, entered: str = ""
) -> list[str]:
    """Return the tests, in order, that the value at `context` must pass to match `pattern`.

    `entered` is the same place once it is known to exist: `m["k"]` for `m.get("k")`.
    """
    entered = entered or context
    if isinstance(pattern, n.LiteralPattern):
        return [_literal_test(lowering, pattern.value, context, kind)]
    if isinstance(pattern, n.RangePattern):
        if kind in INTS or kind == k.FLOAT:
            return [f"{pattern.low} <= {context} <= {pattern.high}"]
        return [f"{lowering.use('ops')}.in_range({context}, {pattern.low}, {pattern.high})"]
    if isinstance(pattern, n.PrefixPattern):
        return [
            f"isinstance({context}, str)",
            f"{entered}.startswith({string(pattern.prefix)})",
        ]
    if isinstance(pattern, n.MapPattern):
        tests = [f"isinstance({_tested(lowering, pattern, context)}, dict)"]
        for name, inner in pattern.fields:
            key = string(name)
            tests += pattern_tests(
                lowering, inner, f"{entered}.get({key})", entered=f"{entered}[{key}]"
            )
        return tests
    if isinstance(pattern, n.ListPattern):
        size = f"len({entered}) {'==' if pattern.rest is None else '>='} {len(pattern.items)}"
        tests = [f"isinstance({context}, list)", size]
        for i, inner in enumerate(pattern.items):
            tests += pattern_tests(lowering, inner, f"{entered}[{i}]")
        return tests
    if isinstance(pattern, n.VariantPattern):
        isinstance_test = f"isinstance({context}, {lowering.use('Variant')})"
        return [isinstance_test, *_variant_tests(lowering, pattern, entered)]
    if isinstance(pattern, n.Wildcard | n.Binding):
        return []
    assert_never(pattern)


def _tested(lowering: Lowering, pattern: n.MapPattern, context: str) -> str:
    """Return the value of a pattern that may test the outcome of a job's request."""
    value = PyExpr(context)
    if may_test_requests(lowering.routines.program, lowering.routine.source):
        for name, _ in pattern.fields:
            value = tested(value, name) if name in OUTCOME_FIELDS else value
    return value.text


def _literal_test(lowering: Lowering, value: n.Literal | n.Unit, context: str, kind: str) -> str:
    if isinstance(value, n.Str):
        return f"{context} == {string(value.value)}"
    if isinstance(value, n.Unit):
        return f"{context} is None"
    if isinstance(value, n.Bool):
        return f"{context} is {value.value}"
    if isinstance(value, n.Float | n.Percent):
        text = float_literal(value.value)
    else:
        text = integer(value.value if isinstance(value, n.Int) else value.milliseconds)
    if kind in INTS or kind == k.FLOAT:
        return f"{context} == {text}"
    return f"{lowering.use('ops')}.matches({context}, {text})"


def _variant_tests(lowering: Lowering, pattern: n.VariantPattern, context: str) -> list[str]:
    """Return the tests of a variant pattern that follow the `isinstance` check."""
    tests = []
    if pattern.type_name is not None:
        tests.append(f"{context}.type_name == {string(pattern.type_name)}")
    tests.append(f"{context}.name == {string(pattern.name.rpartition('.')[2])}")
    if pattern.shape == "tuple":
        tests.append(f"{context}.items is not None")
        tests.append(f"len({context}.items) == {len(pattern.items)}")
        for i, inner in enumerate(pattern.items):
            tests += pattern_tests(lowering, inner, f"{context}.items[{i}]")
    elif pattern.shape == "struct":
        tests.append(f"{context}.fields is not None")
        if not pattern.rest:
            tests.append(f"len({context}.fields) == {len(pattern.fields)}")
        for name, inner in pattern.fields:
            tests.append(f"{string(name)} in {context}.fields")
            tests += pattern_tests(lowering, inner, f"{context}.fields[{string(name)}]")
    else:
        tests.append(f"{context}.items is None and {context}.fields is None")
    return tests


def pattern_bindings(
    lowering: Lowering, pattern: n.Pattern, context: str, entered: str = ""
) -> list[Binding]:
    """Return the bindings of a pattern, omitting variables that are never read.

    The variable of a shorthand such as `x?.name` gets no copy, but stands for the matched value.
    """
    entered = entered or context
    if isinstance(pattern, n.Binding | n.PrefixPattern):
        var = lowering.routine.scopes.var(pattern)
        if var is None or not var.reads:
            return []
        if isinstance(pattern, n.PrefixPattern):
            return [(lowering.py(var), f"{entered}[{len(pattern.prefix)}:]")]
        if is_unnamed(pattern):
            lowering.aliases[var] = context
            return []
        return [(lowering.py(var), context)]
    bindings: list[Binding] = []
    if isinstance(pattern, n.MapPattern):
        for name, inner in pattern.fields:
            key = string(name)
            value = pattern_field(lowering, name, f"{entered}.get({key})")
            bindings += pattern_bindings(lowering, inner, value, f"{entered}[{key}]")
    elif isinstance(pattern, n.ListPattern):
        for i, inner in enumerate(pattern.items):
            bindings += pattern_bindings(lowering, inner, f"{entered}[{i}]")
        if pattern.rest is not None:
            bindings += pattern_bindings(
                lowering, pattern.rest, f"{entered}[{len(pattern.items)}:]"
            )
    elif isinstance(pattern, n.VariantPattern):
        for i, inner in enumerate(pattern.items):
            bindings += pattern_bindings(lowering, inner, f"{entered}.items[{i}]")
        for name, inner in pattern.fields:
            bindings += pattern_bindings(lowering, inner, f"{entered}.fields[{string(name)}]")
    elif not isinstance(pattern, n.Wildcard | n.LiteralPattern | n.RangePattern):
        assert_never(pattern)
    return bindings
