"""The operations that fail for a streamed `File`, which the model takes for a plain record."""

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import has_trait
from ....frontend.program import Program
from ....resolve.annotations.wire_options import holds_streamed_files, streams_files
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import BuiltinCall
from ....typecheck import infer
from ....typecheck.model import Type
from ..memory_model.context import Context
from ..memory_model.tables import Table
from ..memory_model.type_paths import reachable_types


def may_need_content(context: Context, body: Body, node: n.Node) -> bool:
    """Return whether an expression may print a streamed file, or otherwise need it in memory."""
    program, resolution = context.program, context.resolution
    if not isinstance(node, n.Str | n.Call) or not streams_files(program):
        return False
    if isinstance(node, n.Str):
        parts = resolution.scopes(body).parts(node)
        operands = [part.expr for part in parts if not isinstance(part, str) and part.expr]
    else:
        target = resolution.call(body, node)
        is_safe = not isinstance(target, BuiltinCall) or has_trait(node.name, "passes-files")
        operands = [] if is_safe or node.span in program.generated_spans else list(node.args)
    return any(_may_hold_file(program, infer(program).of(operand)) for operand in operands)


def may_reject_file(context: Context, table: Table) -> bool:
    """Return whether a slot's rows may have a streamed file, which it must copy if it can."""
    slot = context.tables.owners[table.name]
    if not (isinstance(slot, n.Slot) and _declares_file(context.program, slot.type)):
        return False
    is_local = table.name in context.tables.per_process() or (
        context.tables.is_clustered and table.consistency != "strong"
    )
    return table.kind == "log" or table.annotations.versioned or is_local


def _declares_file(program: Program, declared: n.TypeRef) -> bool:
    is_untyped = not declared.args and declared.name in ("List", "Map")
    if is_untyped or "Any" in reachable_types(program, declared):
        return streams_files(program)
    return holds_streamed_files(program, declared)


def _may_hold_file(program: Program, static: Type) -> bool:
    if static.kind in ("Record", "Variant"):
        return _declares_file(program, n.TypeRef(static.name))
    parts = (static.item, *static.members, *static.parts, *(static.fields or {}).values())
    is_unknown = static.kind in ("Any", "Variable")
    return is_unknown or any(_may_hold_file(program, part) for part in parts if part)
