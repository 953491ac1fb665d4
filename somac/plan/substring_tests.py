"""Finds the substrings that a filter requires, so that a database can skip the other rows.

`t => contains(lowercase(t.title), q) || ends_with(t.code, q)` holds only for rows whose stored text
contains `q`. `somart/core/queries/substrings.py` evaluates the condition.
"""

from somart.core.model import query as q
from somart.core.model.index_spec import FIELD, OPTIONAL_FIELD
from somart.core.model.query import Comparison

from ..frontend import nodes as n
from .columns import ColumnFinder, Path, Term, inlined_terms
from .conditions import Condition, ConditionReader, operands_of, parts_of

_TESTS = ("contains", "starts_with", "ends_with")
_EMPTY_DEFAULT = "default", "string", ""


def required_substrings(columns: ColumnFinder, scope: Term, test: Term, holds: bool) -> Condition:
    """Return what the lambda at `scope` requires of the rows for which `test` holds or does not.

    The result is None unless it requires a substring, and nothing else in it could fail for a row.
    """
    reader = _SubstringReader(columns, scope)
    condition = reader.read(test, holds)
    parts = [part for part in parts_of(condition) if isinstance(part, Comparison)]
    if reader.may_fail or not any(part.op == q.SUBSTRING for part in parts):
        return None
    terms = (*inlined_terms(columns.code, operand) for operand in operands_of(condition))
    is_pure = not any(columns.code.effects_in(term.body, term.node) for term in terms)
    return condition if is_pure else None


class _SubstringReader(ConditionReader):
    may_fail = False
    """Whether a test of some row may fail. Skipping that row would hide the error."""

    def read(self, term: Term, holds: bool = True) -> Condition:
        condition = super().read(term, holds)
        self.may_fail |= condition is None and not self._is_safe(term)
        return condition

    def _is_safe(self, term: Term) -> bool:
        """Return whether a test that selects nothing only compares a field."""
        match self._columns.expanded(term).node:
            case n.Unary("!", operand):
                return self._is_safe(term.at(operand))
            case n.Binary("==" | "!=", left, right):
                sides = term.at(left), term.at(right)
                return all(self.is_invariant(x) or self._columns.path(x) for x in sides)
        return self._substring_test(term) is not None

    def _as_flag(self, term: Term, holds: bool) -> Condition:
        return None

    def _call(self, term: Term) -> Condition:
        return self._substring_test(term) or super()._call(term)

    def _substring_test(self, term: Term) -> Comparison[Term] | None:
        name, args = self._code.builtin(term.body, term.node)
        if name not in _TESTS or len(args) != 2 or not self.is_invariant(term.at(args[1])):
            return None
        path = self._columns.path(term.at(args[0]))
        if path is None or not _is_stored_text(path) or path.type.absence:
            return None
        return Comparison(self._columns.column(path), q.SUBSTRING, term.at(args[1]))

    def compare(self, path: Path, op: q.Operator, operand: Term) -> Condition:
        self.may_fail |= path.type.dynamic or q.is_computed(self._columns.column(path))
        if op == q.EQUAL and _is_stored_text(path):
            return Comparison(self._columns.column(path), q.SUBSTRING, operand)
        return super().compare(path, op, operand)


def _is_stored_text(path: Path) -> bool:
    """Return whether a path is a String of the row, as it is stored or in lower case."""
    steps = path.steps[:-1] if path.steps[-1:] == (("lowercase",),) else path.steps
    are_fields = all(x[0] in (FIELD, OPTIONAL_FIELD) or x == _EMPTY_DEFAULT for x in steps)
    return are_fields and path.type.kind == "String" and not path.type.format
