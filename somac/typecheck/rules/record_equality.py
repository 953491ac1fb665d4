"""Makes a record equal to a Map that only lacks its optional fields, such as `{ city }`."""

from ...frontend import nodes as n
from .. import model as t
from ..context import BodyContext
from ..conversions import Action
from ..declarations import Declarations
from ..model import Type

_MAP_LIKE = (*t.MAPS, "Any")


def compare_records(context: BodyContext, left: n.Node, right: n.Node, item: Type) -> None:
    """Ignore the optional fields that are `()` when `item`, of `left`, is compared with `right`."""
    declarations, sides = context.declarations, (item, context.type(right))
    if not all(map(_may_have_fields, sides)):
        return
    if context.body.is_test and any(map(_is_vague, sides)) and any(map(_is_literal, sides)):
        # A test sees undeclared results as `Any`.
        names = set().union(*map(declarations.nullable, declarations.program.records))
    else:
        names = ignored_fields(declarations, *sides)
    for side in (left, right):
        context.convert_last(side, Action.COMPARE, tuple(sorted(names)))


def ignored_fields(declarations: Declarations, first: Type, second: Type) -> set[str]:
    """Return the optional fields that one of two compared values may lack, and the other have."""
    is_same = str(first.present) == str(second.present) and not first.members
    if is_same or not (_may_have_fields(first) and _may_have_fields(second)):
        return set()
    records = declarations.records_in(first) | declarations.records_in(second)
    return set().union(*map(declarations.nullable, records))


def complete_items(context: BodyContext, items: n.Node, item: Type) -> None:
    """Complete the literals in a List of records, so that `distinct` finds their duplicates."""
    records = [member for member in item.members if member.kind == "Record"]
    if len(records) == 1:
        is_uniform = context.declarations.misfit(item.present, records[0]) is None
        list_type = f"List<{records[0].name}>" if is_uniform else ""
        context.convert_last(items, Action.COMPLETE, list_type)


def _may_have_fields(kind: Type) -> bool:
    return any(
        _may_have_fields(member.element) if member.kind == "List" else member.kind in _MAP_LIKE
        for member in kind.options
    )


def _is_vague(kind: Type) -> bool:
    return _is_vague(kind.item) if kind.item else kind.kind == "Any"


def _is_literal(kind: Type) -> bool:
    inner = filter(None, (kind.item, *kind.members, *kind.parts))
    return bool(kind.fields) or any(map(_is_literal, inner))
