"""Translates a partial unique index into a rule.

`unique (email) where deleted is null` becomes:

    for old -> new in users where new != () && new.deleted == () {
        count(users.values, other => other.email == new.email && other.deleted == ()) <= 1
    }

A rule about changes is checked for the written row alone, also if it compares with `lowercase`.
"""

from collections.abc import Callable

from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value
from somart.core.values.scalars import FORMATS, NUMBERS

from . import expressions as sql
from .catalog import Unique
from .record_fields import Field
from .slot_model import SlotModel

Spelling = Callable[[Field, Value], str]
"""Returns a field's value as source text, which for an enum is a variant."""

_ORDERED = (*NUMBERS, *FORMATS)
_COMPARABLE = (*_ORDERED, "String", "Bool")
_NULL_TESTS = {"is null": "== ()", "is not null": "!= ()"}
_BOOL_TESTS = {
    **{"": "== true", "is true": "== true", "is not true": "!= true"},
    **{"is false": "== false", "is not false": "!= false"},
}


class _Untranslatable(Exception):
    """A part of the index has no equivalent."""


def add_partial_index(model: SlotModel, index: Unique, spell: Spelling) -> None:
    """Add the rule of an index to a model, or list the index."""
    old, new, other = map(model.variable, ("old", "new", "other"))
    parts, tokens = model.compared_parts(index), sql.tokenize(index.condition)
    try:
        if not parts or sql.has_rounding_cast(index.condition):
            raise _Untranslatable
        if any(part.field.type not in _COMPARABLE for part in parts):
            raise _Untranslatable
        own, others = (_Condition(model, row, spell, index).of(tokens) for row in (new, other))
    except _Untranslatable, TypeMismatch, KeyError:
        model.omit_index(index)
        return
    optional = [part for part in parts if part.field.column.nullable]
    present = (f"{new}.{part.field.name} != ()" for part in optional)
    guard = " && ".join(dict.fromkeys([f"{new} != ()", *present, own]))
    lowered = (f"{other}.{part.field.name} != ()" for part in optional if part.is_folded)
    equal = " && ".join([*lowered, *(f"{part.of(other)} == {part.of(new)}" for part in parts)])
    slot = model.table.slot
    rivals = f"count({slot}.values, {other} => {equal} && {others})"
    name = f"unique({', '.join(part.of('') for part in parts)}) where {own.replace(new + '.', '')}"
    model.add_rule(name, f"{old} -> {new} in {slot} where {guard}", f"{rivals} <= 1", scans=True)


class _Condition:
    """Translates a WHERE clause into a test of a `row` that is true exactly when the clause is."""

    def __init__(self, model: SlotModel, row: str, spell: Spelling, index: Unique) -> None:
        self._model, self._row, self._spell = model, row, spell
        self._has_text_cast = "::text" in index.condition

    def of(self, tokens: sql.Tokens) -> str:
        tokens = sql.bare(tokens)
        if (alternatives := sql.split(tokens, "or"))[1:]:
            return f"({' || '.join(map(self.of, alternatives))})"
        if (conjuncts := sql.split(tokens, "and"))[1:]:
            return " && ".join(map(self.of, conjuncts))
        for words, test in (_NULL_TESTS | _BOOL_TESTS).items():
            if column := sql.tested_column(tokens, words):
                return f"{self._tested(column, words in _BOOL_TESTS)} {test}"
        if tokens[0].lower() == "not" and (column := sql.tested_column(tokens[1:], "")):
            return f"{self._tested(column, needs_bool=True)} == false"
        if not (comparisons := sql.conjunction(tokens)):
            raise _Untranslatable
        return " && ".join(map(self._comparison, comparisons))

    def _tested(self, column: str, needs_bool: bool) -> str:
        subject = self._model.find(column)
        if subject is None or (needs_bool and subject.type != "Bool"):
            raise _Untranslatable
        if not (needs_bool or subject.column.nullable):  # `check` rejects a test that cannot vary
            raise _Untranslatable
        return f"{self._row}.{subject.name}"

    def _comparison(self, test: sql.Comparison) -> str:
        subject, op = self._model.find(test.left.column), test.op.replace("in", "==")
        if subject is None or test.left.function or any(side.column for side in test.right):
            raise _Untranslatable
        if subject.type not in (_COMPARABLE if op in ("==", "!=") else _ORDERED):
            raise _Untranslatable
        if subject.column.has_other_equality or (subject.ignores_case and self._has_text_cast):
            raise _Untranslatable
        read = compared = f"{self._row}.{subject.name}"
        values = [subject.value_of(side.literal) for side in test.right]
        if subject.ignores_case:
            compared, values = f"lowercase({read})", [value.lower() for value in values]
        tests = " || ".join(f"{compared} {op} {self._spell(subject, value)}" for value in values)
        tests = f"({tests})" if values[1:] else tests
        needs_guard = subject.column.nullable and (op != "==" or subject.ignores_case)
        return f"{read} != () && {tests}" if needs_guard else tests
