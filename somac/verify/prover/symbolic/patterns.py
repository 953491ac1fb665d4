"""The patterns of `match` on symbolic values."""

from collections.abc import Iterable, Sequence
from typing import assert_never

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....resolve.code.scopes import Var
from ..memory_model import values as v
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from .evaluator import Evaluator
from .execution import Gap


def matches(code: Evaluator, patterns: Sequence[n.Pattern], subject: Value) -> Term:
    """Return whether any of the patterns matches, and bind the variables of the first that does."""
    found = FALSE
    bound: dict[Var, Value] = {}
    for pattern in patterns:
        matcher = _Matcher(code)
        condition = matcher.test(pattern, subject)
        for var, value in matcher.bound.items():
            bound[var] = v.choice(found, bound.get(var) or code.run.unknown(), value)
        for var in (var for var in bound if var not in matcher.bound):
            bound[var] = v.choice(found, bound[var], code.run.unknown())
        found = t.or_(found, condition)
    code.frame.variables.update(bound)
    return found


class _Matcher:
    """Tests one pattern and collects its bindings."""

    def __init__(self, code: Evaluator) -> None:
        self._code = code
        self.bound: dict[Var, Value] = {}

    def test(self, pattern: n.Pattern, subject: Value) -> Term:
        code = self._code
        match pattern:
            case n.Wildcard():
                return TRUE
            case n.Binding():
                self._bind(pattern, subject)
                return TRUE
            case n.LiteralPattern(n.Str(text)):
                return code.ops.same(subject, v.of_string(text), pattern)
            case n.LiteralPattern(literal):
                return code.ops.same(subject, code.value(literal), pattern)
            case n.RangePattern(low, high):
                inside = t.le(t.number(low), subject.number), t.le(subject.number, t.number(high))
                is_nan = t.and_(subject.is_(v.FLOAT), subject.nan)
                return t.and_(subject.is_(*v.NUMBERS), t.not_(is_nan), *inside)
            case n.MapPattern(fields):
                return t.and_(subject.is_(v.MAP), *self._fields(fields, subject))
            case n.ListPattern(items, None) if subject.elements and subject.may_be(v.LIST):
                tests = map(self.test, items, subject.elements)
                fits = t.boolean(len(items) == len(subject.elements))
                return t.and_(subject.is_(v.LIST), fits, *tests)
            case n.VariantPattern() if self._is_declared(pattern):
                parts = (*((str(at), one) for at, one in enumerate(pattern.items)), *pattern.fields)
                is_named = t.eq(subject.atom, t.string(pattern.name))
                return t.and_(subject.is_(v.VARIANT), is_named, *self._fields(parts, subject))
            case n.ListPattern() | n.VariantPattern() | n.PrefixPattern():
                pass  # not modelled
            case _:
                assert_never(pattern)
        gap = Gap("this pattern", pattern.span)
        for node in walk(pattern):
            is_rest = isinstance(pattern, n.ListPattern) and node is pattern.rest
            self._bind(node, code.run.unknown((v.LIST,) if is_rest else v.ANY, gap))
        return code.run.fresh("Bool", gap=gap)

    def _bind(self, node: n.Node, value: Value) -> None:
        if (var := self._code.frame.scopes.var(node)) is not None:
            self.bound[var] = value

    def _fields(self, fields: Iterable[tuple[str, n.Pattern]], subject: Value) -> list[Term]:
        return [self.test(inner, v.field_of(subject, name)) for name, inner in fields]

    def _is_declared(self, pattern: n.VariantPattern) -> bool:
        """Return whether the pattern fits every variant of its name."""
        info = self._code.context.program.variants.get(pattern.name)
        if info is None or pattern.type_name not in (None, info.type_name):
            return False
        wanted, declared = dict(pattern.fields).keys(), dict(info.decl.fields).keys()
        fits = wanted <= declared if pattern.rest else wanted == declared
        return fits and (pattern.shape, len(pattern.items)) == (
            info.decl.shape,
            len(info.decl.types),
        )
