"""The typing of nested patches: a spread merges them, and other uses see whole records."""

from collections.abc import Mapping

from ...frontend import nodes as n
from ...frontend.text_edits import Edit
from .. import model as t
from ..context import BodyContext, quoted
from ..conversions import Action, Conversion
from ..findings import RESETTING_PATCH
from ..model import Type


def note_partial_reads(context: BodyContext, node: n.Node) -> None:
    """Mark the operand of `node` that may stay a patch: one that is spread, tested or chained."""
    match node:
        case (
            n.Merge((_, n.Update(base=n.Binary("??", operand, _))))
            | n.Merge((_, n.Update(base=operand)))
            | n.Binary("==" | "!=", operand, n.Unit())
            | n.Match(operand, (n.Arm(body=n.Unit()), _), sugar=True)
            | n.Method(operand, "has")
        ):
            context.partial_reads.add(id(operand))


def as_read(context: BodyContext, node: n.Node, field: Type) -> Type:
    """Return the type of a field that is read. Released programs use a nested one as its record."""
    declarations = context.declarations
    if (whole := declarations.whole(field)) is None or id(node) in context.partial_reads:
        return field
    context.facts.first_conversions[id(node)] = Conversion(Action.WHOLE, layout=whole.name)
    if any(map(declarations.completed, declarations.records_in(whole))):
        text = quoted(node)
        message = f"`{text}` is read as a whole {whole.name}, which resets the fields that it omits"
        fix = f"spread it over the old value: `{{ ...old, ...({text} ?? {{}}) }}`"
        context.trap(RESETTING_PATCH, node, field, message, fix)
    return whole._replace(absence=field.absence, cause=field.cause)


def suggest_spread(context: BodyContext, node: n.Binary) -> None:
    """Add the fix to the warning about `change.part ?? old.part`."""
    trap = context.facts.traps.get(id(node.left), {}).get(RESETTING_PATCH)
    if trap and isinstance(node.right, n.Field) and not context.type(node.right).absence:
        merged = f"{{ ...{node.right.span.text}, ...({node.left.span.text} ?? {{}}) }}"
        context.add_trap(trap._replace(edits=(Edit(node.span.start, node.span.end, merged),)))


def merged_fields(context: BodyContext, base: Type, patch: n.Node) -> Mapping[str, Type]:
    """Make a spread merge the nested patches of `patch`, and return the types that they get."""
    declarations, plan, types = context.declarations, {}, {}
    known = [fields for member in base.options if (fields := declarations.fields(member))]
    for member in context.type(patch).options:
        for name, field in (declarations.fields(member) or {}).items():
            olds = [fields[name] for fields in known if name in fields]
            if not declarations.is_patch(field) or (base.kind in ("Record", "Shape") and not olds):
                continue
            record = next((old for old in olds if old.kind == "Record"), None)
            whole = record or declarations.whole(field) or field
            plan[name] = field.name, whole.name, record is not None
            types[name] = (record or t.MAP)._replace(
                absence=field.absence, omissible=field.omissible
            )
    context.convert_last(patch, Action.PATCH, plan)
    return types
