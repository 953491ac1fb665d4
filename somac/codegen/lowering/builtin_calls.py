"""Lowers the calls of builtins.

trim(name)              →       std.trim(name)
len(items)              →       len(items)          if `items` is proved to be a List
{ a: 1 }                →       {"a": 1}
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import (
    BACKFILL_SLOT,
    HIGHER_ORDER,
    MAP_LITERAL,
    SETTING,
    Effect,
    std_name,
)
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.stored.runtime_types import runtime_type
from ...typecheck.model import SCALARS
from ...typecheck.rules.orders import KEYED
from ..analysis import kinds as k
from ..python.literals import string, tuple_of
from ..python.py_expr import (
    Form,
    PyExpr,
    argument_list,
)
from ..python.stage_marks import unmarked
from .cell_operations import context_call
from .displays import display, translate
from .higher_order import higher_order_call
from .program_faults import with_own_values
from .state import Lowering
from .strings import markup


def builtin_call(
    lowering: Lowering,
    target: BuiltinCall,
    name: str,
    args: tuple[n.Expr, ...],
    piped: bool = False,
) -> PyExpr:
    if target.builtin.convention == "context":
        return context_call(lowering, name, args)
    if name == SETTING.name:
        listed = argument_list(lowering.operands((args[0], *args[2:])))
        method = "assign" if args[2:] else "read"
        return PyExpr(f"self.app.settings.{method}({listed})", static="Value")
    if name == BACKFILL_SLOT.name:
        listed = argument_list(lowering.operands((*args[:2], *args[4:])))
        return PyExpr(f"self.soma_backfill({listed})", static="Value")
    if target.builtin.effects & (Effect.CLOCK | Effect.RANDOM) and lowering.is_in_migration_file:
        function = PyExpr(f"{lowering.use('std')}.{std_name(target.builtin)}")
        listed = argument_list([function, *lowering.operands(args)])
        return PyExpr(f"self.soma_running_backfill().draw({listed})", static="Value")
    if target.builtin is MAP_LITERAL:
        return _map_display(lowering, args)
    if name in HIGHER_ORDER:
        return higher_order_call(lowering, target, name, args, piped)
    if name == "markup":
        return markup(lowering, args[0])
    if name in (*KEYED, "agg") or (name == "sort" and not lowering.types.has_invalid_operand(args)):
        waits = lowering.effects.single_builtin(lowering.routine, target, name, args)
        kind = target.builtin.result or k.ANY
        if (typed := lowering.queries.ordered(name, args, waits, kind)) is not None:
            return typed
    takes_path = args and target.builtin.effects & (Effect.READ_FILE | Effect.WRITE_FILE)
    if takes_path and ".." in (path := literal_string(args[0]) or ""):
        marked = f"{lowering.use('std')}.literal_path({string(path)})"
        lowering.substitutes[id(args[0])] = PyExpr(marked, pure=True)
    declared = args[1] if len(args) > 1 else None
    if isinstance(declared, n.Str) and declared.type is not None:  # as in `from_json(text, T)`
        text = string(runtime_type(declared.type))
        lowering.substitutes[id(declared)] = PyExpr(text, k.STRING, constant=True, pure=True)
        listed = argument_list(lowering.operands(args))
        callee = lowering.std_function(f"typed_{name}", args)
        return PyExpr(f"{callee}({listed})", target.builtin.result or k.ANY)
    if name == "bind_form":
        form = string(lowering.types.of(args[0]).present.name)
        listed = argument_list(lowering.operands(args))
        bound = f"{lowering.use('std')}.typed_bind_form({form}, {listed})"
        return PyExpr(f"self.soma_binding({bound})", k.MAP)
    match name:
        case "display" | "display_cell" | "export_cell":
            return display(lowering, name, args)
    if name == "translate" and (lowered := translate(lowering, args)):
        return lowered
    if name == "decimal" and isinstance(args[0], n.Float) and args[0].digits:
        lowering.substitutes[id(args[0])] = PyExpr(string(args[0].digits), k.STRING, pure=True)
    values = lowering.operands(args)
    if name == "len" and values[0].kind in (k.STRING, k.LIST, k.MAP):
        return PyExpr(f"len({values[0].text})", k.NAT, form=Form.LENGTH)
    if name == "to_string" and len(values) == 1 and _is_scalar(lowering, args[0], values[0]):
        return lowering.string_of(values[0])
    kind = target.builtin.result or k.ANY
    listed = ", ".join(v.text for v in values)
    listed += _columns_argument(lowering, name, args)
    callee = lowering.std_function(std_name(target.builtin), args)
    callee = with_own_values(lowering.routines.program, lowering.routine.source, callee, name, args)
    return lowering.awaited(f"{callee}({listed})", target.builtin.convention == "async", kind)


def _columns_argument(lowering: Lowering, name: str, args: tuple[n.Expr, ...]) -> str:
    """Return what tells a writer of tables its columns, so that it has a header without rows."""
    match name:
        case "to_csv" | "stream_csv" | "stream_xlsx" if not lowering.types.has_invalid_operand(
            args
        ):
            route = None if name == "to_csv" else lowering.routine.source.handler
            row = lowering.types.of(args[0]).element
            if columns := lowering.types.declarations.csv_columns(row, route):
                return f", columns={tuple_of([*map(string, columns)])}"
    return ""


def _is_scalar(lowering: Lowering, node: n.Expr, value: PyExpr) -> bool:
    return value.kind in (k.STRING, *k.INTS) or lowering.types.of(node).kind in SCALARS


def _map_display(lowering: Lowering, args: Sequence[n.Expr]) -> PyExpr:
    values = lowering.operands(args)
    keys = [lowering.string_of(v).text for v in values[::2]]
    if len(set(map(unmarked, keys))) < len(keys):
        listed = ", ".join(v.text for v in values)
        return PyExpr(f"{lowering.use('std')}.make_map({listed})", k.MAP)
    items = [f"{key}: {v.text}" for key, v in zip(keys, values[1::2], strict=True)]
    return PyExpr("{" + ", ".join(items) + "}", k.MAP)
