"""The checks of a route's arguments that only liveness needs (design/verifier.md).

    id: String [pattern("^[0-9]+$")]    →    accepts(id, "^[0-9]+$")

The proof of a rule may let more arguments pass than a node does. The proof that some call succeeds
may not. A format is an uninterpreted predicate, whose value is known for each literal.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from fractions import Fraction

from somart.core.base.byte_sizes import bytes_of
from somart.core.model.stored_types import HIDDEN, SUBMISSION
from somart.core.validation.constraints import is_email
from somart.core.values.dates import parse_uuid
lazy from somart.core.validation.patterns import pattern_test

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import formatted_types
from ....frontend.expansion.form_records import form_record
from ....frontend.program import Program
from ..memory_model.type_paths import payload_types, variants_of
from ..memory_model.values import FLOAT, LIST, MAP, STRING, VARIANT, Value
from ..smt import terms as t
from ..smt.terms import ITEM, Path, Term
from .declared_types import argument, guarantees, is_within, within_bounds
from .operators import length
from .times import SCALES

_PATTERN, _EMAIL, _UUID = FORMATS = "matches pattern", "is_email", "is_uuid"


def passes_checks(program: Program, declared: n.TypeRef, value: Value) -> Term:
    """Return the condition that a value passes the checks that `within_bounds` leaves out."""

    def checks(part_type: n.TypeRef, part: Value) -> Iterator[Term]:
        if part_type.name == "UUID" in formatted_types(program):
            yield t.implies(part.is_(STRING), is_uuid(part.atom))
        yield from (_check(x, part_type.name, part) for x in part_type.constraints)

    return t.and_(*guarantees(program, declared, value, checks=checks))


def parts_are_valid(program: Program, arguments: Mapping[str, n.TypeRef], formula: Term) -> Term:
    """Return the condition that each part of an argument that a formula reads is valid.

    A walk of the type cannot list the entries of a Map, and has to stop at some depth.
    """
    inputs = (x for x in t.subterms([formula]) if t.has_role(x, "input") and not x.free)
    parts = dict.fromkeys((x.data.name, x.data.path, x.args) for x in inputs)
    conditions = []
    for name, path, positions in (part for part in parts if part[0] in arguments):
        whole = argument(program, name, arguments[name])
        for applies, declared, part in _parts_at(program, arguments[name], whole, path, positions):
            checks = within_bounds(program, declared, part), passes_checks(program, declared, part)
            is_time = _differs_from_invalid_times(program, declared, part, formula)
            conditions.append(t.implies(applies, t.and_(*checks, is_time)))
        if form_record(program, arguments[name]):
            conditions.append(_is_valid_form(program, arguments[name], whole, path, positions))
    return t.and_(*conditions)


def is_form_text(program: Program, arguments: Mapping[str, n.TypeRef], term: Term) -> bool:
    """Return whether a term is what a form shows again, which the client cannot freely choose.

    A secret has no text, and the other texts must agree with the form's value.
    """
    declared = arguments.get(term.data.name) if t.has_role(term, "input") else None
    if declared is None or not form_record(program, declared):
        return False
    if term.data.path[:1] in ((".code",), (f".{HIDDEN}",), (f".{SUBMISSION}",)):
        return True
    return bool(term.data.path[:1] == (".fields",) and term.data.path[-1] != ".error")


def _is_valid_form(
    program: Program, declared: n.TypeRef, form: Value, path: Path, positions: tuple[Term, ...]
) -> Term:
    """Return the condition that a form has a value, and no error at a path."""
    conditions = [form.field("value").is_(MAP), t.eq(form.field("errors").size, t.ZERO)]
    if path[:1] == (".fields",) and path[-1] == ".error":
        errors = _parts_at(program, declared, form, path, positions)
        conditions += (t.not_(error.is_(STRING)) for _, _, error in errors)
    return t.and_(*conditions)


def _differs_from_invalid_times(
    program: Program, declared: n.TypeRef, value: Value, formula: Term
) -> Term:
    """Return the condition that a time is no invalid literal with which a formula compares it."""
    scale = SCALES.get(declared.name) if declared.name in formatted_types(program) else None
    if scale is None:
        return t.TRUE
    tests = (x for x in t.subterms([formula]) if x.op == "=" and value.atom in t.subterms([x]))
    literals = (x for test in tests for x in test.args if x.op == "constant" and x.sort == "String")
    return t.and_(*(t.not_(t.eq(value.atom, x)) for x in literals if not scale.is_literal(x)))


def _parts_at(
    program: Program, declared: n.TypeRef, value: Value, path: Path, positions: tuple[Term, ...]
) -> Iterator[tuple[Term, n.TypeRef, Value]]:
    """Yield the part of a value at a path for each type that it may have, after the condition."""
    if not path:
        yield t.TRUE, declared, value
    elif path[0] != ITEM:
        name = path[0][1:]
        for applies, field_type in _field_types(program, declared, value, name):
            parts = _parts_at(program, field_type, value.field(name), path[1:], positions)
            yield from ((t.and_(applies, inner), kind, part) for inner, kind, part in parts)
    elif declared.name == LIST and declared.args:
        item = value.item(positions[0])
        yield from _parts_at(program, declared.args[0], item, path[1:], positions[1:])


def _field_types(
    program: Program, declared: n.TypeRef, value: Value, name: str
) -> Iterator[tuple[Term, n.TypeRef]]:
    """Yield each type that a field, entry or payload may have, with the condition that it does."""
    if declared.name == MAP and declared.args:
        yield value.is_(MAP), declared.args[-1]
    elif record := program.records.get(declared.name):
        yield from ((value.is_(MAP), field.type) for field in record.fields if field.name == name)
    for variant, info in variants_of(program, declared).items():
        if part := payload_types(info).get(name):
            yield t.and_(value.is_(VARIANT), t.eq(value.atom, t.string(variant))), part


def _check(constraint: n.Property, type_name: str, value: Value) -> Term:
    match type_name, constraint.name, constraint.args:
        case _, "email", _:
            return t.implies(value.is_(STRING), t.pure(_EMAIL, "Bool", value.atom))
        case _, "pattern", (n.Str(pattern),):
            return t.implies(value.is_(STRING), matches_pattern(value.atom, pattern))
        case "Float" | "Map", word, (n.Int(amount) | n.Float(amount),):
            measure = value.number if type_name == FLOAT else value.size
            holds = is_within(word, measure, t.number(Fraction(amount)))
            return t.implies(value.is_(FLOAT, MAP), holds)
        case _, "max_size", (n.Str(size),):
            bound = n.Int(bytes_of(size) or 0, span=constraint.span)
            limit = replace(constraint, name="max_length", args=(bound,))
            return t.implies(value.is_(MAP), _check(limit, "Bytes", value.field("content")))
        case "Bytes", word, (n.Int(amount),):  # The model lets Bytes be any value with a length.
            measure = t.ite(value.is_(STRING), length(value.atom), value.size)
            return t.implies(
                value.is_(STRING, LIST, MAP), is_within(word, measure, t.number(amount))
            )
    return t.TRUE


def matches_pattern(atom: Term, pattern: str) -> Term:
    return t.pure(_PATTERN, "Bool", atom, t.string(pattern))


def is_uuid(atom: Term) -> Term:
    return t.pure(_UUID, "Bool", atom)


def with_format(checks: Term) -> set[Term]:
    """Return the Strings whose format a formula checks."""
    return {term.args[0] for term in t.subterms([checks]) if t.is_call(term, *FORMATS)}


def formats_in(formulas: Iterable[Term], atom: Term) -> list[Term]:
    """Return the conditions that a String has each format that the formulas mention."""
    tests = (term for term in t.subterms(formulas) if t.is_call(term, *FORMATS))
    return list(dict.fromkeys(t.rebuild(test, (atom, *test.args[1:])) for test in tests))


def format_axioms(terms: list[Term], literals: list[Term]) -> Iterator[Term]:
    """State which literals have the formats that the terms mention."""
    for test in formats_in(terms, t.EMPTY):
        for literal in literals:
            applied = t.rebuild(test, (literal, *test.args[1:]))
            yield t.eq(applied, t.boolean(_has_format(test, literal.data)))


def _has_format(test: Term, text: str) -> bool:
    if test.data.name == _PATTERN:
        return pattern_test(test.args[1].data)(text)
    return is_email(text) if test.data.name == _EMAIL else parse_uuid(text) == text
