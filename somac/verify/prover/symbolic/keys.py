"""Typed keys. A stored key is a String, of which Ints, variants and components are functions."""

from collections.abc import Sequence

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import formatted_types
from ....frontend.program import Program
from ..memory_model import values as v
from ..memory_model.tables import Table
from ..memory_model.values import INT, STRING, VARIANT, Value
from ..smt import terms as t
from ..smt.terms import TRUE, Sort, Term
from .conversions import as_declared, is_static
from .evaluator import Evaluator
from .functions import key_number


def tuple_of(parts: Sequence[Term]) -> Term:
    return t.pure("tuple", "String", *parts)


def components(sorts: Sequence[Sort], key: Term) -> list[Term]:
    """Return the components of a tuple key, which are junk for any other key."""
    return [t.pure(f"component {at} {' '.join(sorts)}", one, key) for at, one in enumerate(sorts)]


def is_valid(table: Table, key: Term) -> Term:
    """Return the condition that a key has the table's type, as that of each row does."""
    if table.components:
        parts = components(table.components, key)
        return t.and_(t.eq(key, tuple_of(parts)), *map(_fits, parts))
    return t.eq(key, t.text(key_number(key))) if table.has_int_keys else TRUE


def _fits(part: Term) -> Term:
    return t.pure("fits_key", "Bool", part) if part.sort == "Int" else TRUE


def visible_key(program: Program, slot: n.Slot, table: Table, key: Term) -> Value:
    """Return the key of a row as the program sees it."""
    if table.components:
        parts = zip(slot.type.args[0].args, components(table.components, key), strict=True)
        return v.of_elements([_visible(program, declared, part) for declared, part in parts])
    if not slot.type.args[1:]:
        return v.of_string(key)
    return _visible(program, slot.type.args[0], key_number(key) if table.has_int_keys else key)


def _visible(program: Program, declared: n.TypeRef, part: Term) -> Value:
    if declared.name not in program.sums:
        return v.of_int(part) if part.sort == "Int" else v.of_string(part)
    found = v.of_string(part)
    for name, info in program.variants.items():
        if info.type_name == declared.name:
            found = v.choice(t.eq(part, t.string(info.decl.name)), v.of_variant(name, {}), found)
    return found


def stored_key(code: Evaluator, slot: n.Slot, table: Table, key: Value, node: n.Node) -> Term:
    """Return the stored form of the key that `node` has computed, and fail for a wrong tuple."""
    run = code.run
    if not table.components:
        is_listed = tuple(key.cases) == (INT,) and t.is_call(key.number, "key_number")
        is_typed = bool(slot.type.args[1:])
        if (
            is_typed
            and _has_spellings(code.context.program, slot.type.args[0])
            and not _is_rule_key(code, slot, node)
        ):
            return canonical_key(code, slot.type.args[0].name, key)
        return key.number.args[0] if is_listed else code.ops.text(key)
    run.fail(t.not_(key.is_(v.LIST)))
    if key.elements is None or len(key.elements) != len(table.components):
        return code.ops.opaque(TRUE, "a key that is not a tuple literal", node, (STRING,)).atom
    given = zip(slot.type.args[0].args, key.elements, strict=True)
    parts = [_stored(code, declared, part, node) for declared, part in given]
    for listed in parts[0].args[:1]:  # A loop over the keys must recognize its own one.
        if parts == components(table.components, listed):
            return listed
    run.fail(t.not_(t.and_(*map(_fits, parts))))
    return tuple_of(parts)


def _has_spellings(program: Program, declared: n.TypeRef) -> bool:
    return declared.name in program.sums or declared.name in formatted_types(program)


def canonical_key(code: Evaluator, type_name: str, key: Value) -> Term:
    """Return the one spelling under which a UUID, a time or an enum is stored as a key."""
    text = code.ops.text(key)
    if key.declared == type_name:
        return text
    canonical = t.pure(f"canonical {type_name}", "String", text, key.is_(STRING))
    return t.ite(key.is_(VARIANT, v.UNIT), text, canonical)


def _is_rule_key(code: Evaluator, slot: n.Slot, node: n.Node) -> bool:
    """Return whether `node` is a rule's `_id`, which ranges over the keys of only one type."""
    body, resolution = code.frame.body, code.context.resolution
    if body.kind != "rule" or node != n.Name("_id"):
        return False
    lookups = (x for x in resolution.nodes(body) if isinstance(x, n.Method) and node in x.args)
    slots = filter(None, (resolution.slot(body, lookup.target) for lookup in lookups))
    return all(other.type.args[:1] == slot.type.args[:1] for _, other in slots)


def _stored(code: Evaluator, declared: n.TypeRef, part: Value, node: n.Node) -> Term:
    run, program = code.run, code.context.program
    if declared.name in (INT, STRING):
        run.fail(t.not_(part.is_(declared.name)))
        return part.only(INT).number if declared.name == INT else part.atom
    run.may_fail(t.boolean(not is_static(program, node)))
    return code.ops.text(as_declared(run, program, declared, part, node).only(STRING, VARIANT))
