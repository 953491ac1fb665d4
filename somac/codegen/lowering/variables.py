"""Lowers variables: reads, declarations, assignments and updates in place.

let xs = []                     xs: list[Value] = []
xs = push(xs, x)        →       xs.append(x)
total += 1                      total += 1
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.scopes import Var
from ..analysis import kinds as k
from ..analysis.kinds import INTS
from ..python.literals import string
from ..python.py_expr import (
    DROP,
    UNIT,
    Dest,
    Form,
    PyExpr,
    argument_list,
    into,
)
from . import owned_values
from .operators import arithmetic, time_arithmetic
from .state import Lowering
from .typed_values import converted


def read(lowering: Lowering, node: n.Name) -> PyExpr:
    var = lowering.routine.scopes.var(node)
    if var is not None:
        once = var.writes <= 1 and var.origin != "assigned"
        kind, bound = lowering.variable_kind(var), var.origin in ("param", "lambda")
        return PyExpr(
            lowering.py(var),
            kind,
            constant=once,
            pure=once or bound,
            static=lowering.statics.get(var, ""),
        )
    slot = lowering.routines.resolution.bare_slot(lowering.routine.source, node.name)
    if slot is not None:
        waits = lowering.routines.shares(*slot)
        return lowering.awaited(f"{lowering.slot_path(*slot)}.as_map()", waits, k.MAP)
    info = lowering.routines.program.variants.get(node.name)
    if info is None:
        return lowering.fail(f"undefined_variable({string(node.name)})")
    if info.decl.shape != "unit":
        message = f"variant '{node.name}' takes payload — write a constructor expression"
        return lowering.type_error(message)
    lowering.use("Variant")
    text = f"Variant({string(info.type_name)}, {string(info.decl.name)})"
    return PyExpr(text, k.VARIANT, constant=True, pure=True)


def begin(lowering: Lowering) -> None:
    """Emit the prologue, which initializes append-only variables to empty lists."""
    for var in lowering.function.variables:
        if var in lowering.fresh.starts_empty:
            lowering.annotated.add(var)
            lowering.use("Value")
            lowering.out.add(f"{lowering.py(var)}: list[Value] = []")


def store(lowering: Lowering, var: Var | None, value: n.Expr) -> bool:
    if var is None or not var.reads:
        return lowering.deliver_expr(value, DROP)
    if isinstance(value, n.Match | n.Try):
        _declare_type(lowering, var)
        return lowering.deliver_expr(value, into(lowering.py(var)))
    ex = lowering.expr(value)
    if ex.kind == k.UNIT and not ex.pure:
        lowering.out.add(ex.text)
        ex = UNIT
    if ex.error:
        return lowering.deliver(ex, DROP)
    lowering.out.add(f"{lowering.py(var)}{_annotation(lowering, var, ex)} = {ex.text}")
    return False


def _declare_type(lowering: Lowering, var: Var) -> None:
    """Emit a type annotation for a variable that is about to be assigned in branches."""
    if var not in lowering.annotated and var.origin != "param":
        lowering.annotated.add(var)
        lowering.out.add(f"{lowering.py(var)}: {python_type(lowering, var)}")


def python_type(lowering: Lowering, var: Var) -> str:
    kind = lowering.variable_kind(var)
    text = k.PYTHON_TYPES.get(kind, "Value")
    if kind == k.MAP:
        text = "Value"  # to mypy, a `TypedDict` is no `dict`
    if "Value" in text:
        lowering.use("Value")
    return text


def _annotation(lowering: Lowering, var: Var, ex: PyExpr) -> str:
    """Return the annotation that mypy needs on a variable's first assignment, or ""."""
    if var in lowering.annotated or var.origin in ("param", "lambda", "copy", "for"):
        return ""
    lowering.annotated.add(var)
    if var.writes <= 1 and ex.static and "None" not in ex.static:
        lowering.statics[var] = ex.static
        return ""
    lowering.statics[var] = python_type(lowering, var)
    return f": {python_type(lowering, var)}"


def assign(lowering: Lowering, node: n.Assign, dest: Dest) -> bool:
    var = lowering.routine.scopes.var(node)
    with owned_values.undone_on_failure(lowering, node, var):
        return _checked_assignment(lowering, node, var)


def _checked_assignment(lowering: Lowering, node: n.Assign, var: Var | None) -> bool:
    if var is None or not var.reads or not lowering.ownership.needs_old_value(node):
        ends = _assignment(lowering, node, var)
        _convert_variable(lowering, var, node)
        return ends
    # The variable gets its old value back until the new one has passed the check.
    name, other = lowering.py(var), lowering.temp("other")
    lowering.out.add(f"{other} = {name}")
    ends = _assignment(lowering, node, var)
    lowering.out.add(f"{name}, {other} = {other}, {name}")
    _convert_variable(lowering, var, node, source=other)
    return ends


def _assignment(lowering: Lowering, node: n.Assign, var: Var | None) -> bool:
    if var is not None and (extended := owned_values.update(lowering, node)) is not None:
        lowering.out.add(f"{lowering.py(var)} = {extended.text}")
        return False
    if any(id(node.value) in ownership.updates for ownership in lowering.writers):
        return store(lowering, var, node.value)
    form = lowering.routines.resolution.update(lowering.routine.source, node)
    if var is not None and form is not None:
        _update(lowering, node, var, *form)
        return False
    if var is not None and (suffix := _possible_suffix(lowering, node, var)) is not None:
        _append_if_strings(lowering, var, suffix)
        return False
    if node.op == "=":
        return store(lowering, var, node.value)
    op = node.op[0]
    value = node.value
    if op == "=" and isinstance(value, n.Binary):
        op, value = "/", value.right
    if var is None:
        right = lowering.expr(value)
        unknown = lowering.fail(f"undefined_variable({string(node.name)})")
        return lowering.deliver(lowering.after([right], unknown), DROP)
    left = PyExpr(lowering.py(var), lowering.variable_kind(var))
    right = lowering.expr(value)
    ex = (
        _quotient(lowering, left, right)
        if op == "/"
        else _combined(lowering, op, left, right, node)
    )
    lowering.out.add(ex.text if ex.level < 0 else f"{lowering.py(var)} = {ex.text}")
    return False


def _possible_suffix(lowering: Lowering, node: n.Assign, var: Var) -> n.Expr | None:
    """Return `e` of `s += e` or `s = s + e` in a loop, if `s` is a String without proof."""
    if not lowering.loops:
        return None
    if lowering.variable_kind(var) != k.ANY or lowering.types.time_function(node):
        return None
    # Reading an `assigned` variable can fail, and must do so before `e` is evaluated.
    if var.origin not in ("let", "param"):
        return None
    match node:
        case n.Assign(op="+="):
            suffix = node.value
        case n.Assign(op="=", value=n.Binary(op="+", left=n.Name() as left, right=suffix)):
            is_converted = lowering.types.conversion(node.value) or lowering.types.conversion(left)
            if is_converted or lowering.routine.scopes.var(left) is not var:
                return None
        case _:
            return None
    if any(isinstance(inner, n.Assign) for inner in walk(suffix)):
        return None  # it may change `s`, whose earlier value is the operand
    return suffix if lowering.types.of(suffix).kind == k.STRING else None


def _append_if_strings(lowering: Lowering, var: Var, suffix: n.Expr) -> None:
    """Use Python's `+=` for two strings, which appends in place. `ops.add` would copy `var`."""
    name, value = lowering.py(var), lowering.expr(suffix)
    test = f"type({name}) is str"
    if not value.text.isidentifier():
        value = lowering.spill(value, suffix)
    if value.kind != k.STRING:
        test += f" and type({value.text}) is str"
    with lowering.out.suite(f"if {test}:"):
        lowering.out.add(f"{name} += {value.text}")
    with lowering.out.suite("else:"):
        lowering.out.add(f"{name} = {lowering.use('ops')}.add({name}, {value.text})")


def _quotient(lowering: Lowering, left: PyExpr, right: PyExpr) -> PyExpr:
    """Lower the division in `x = x / e` or `x /= e`, which truncates for Ints."""
    lowering.use("ops")
    if left.kind in INTS and right.kind in INTS:
        return PyExpr(f"ops.trunc_div({left.text}, {right.text})", k.INT)
    return PyExpr(f"ops.assign_div({left.text}, {right.text})")


def _combined(lowering: Lowering, op: str, left: PyExpr, right: PyExpr, node: n.Assign) -> PyExpr:
    if function := lowering.types.time_function(node):
        return time_arithmetic(lowering, function, node, left, right)
    ex = arithmetic(lowering, op, left, right)
    if ex.form is not Form.HELPER and left.kind != k.LIST:
        return PyExpr(f"{left.text} {op}= {right.text}", ex.kind, -1)
    return ex


def _update(
    lowering: Lowering, node: n.Assign, var: Var, name: str, args: tuple[n.Expr, ...]
) -> None:
    """Lower an update such as `x = push(x, a)`, in place if the value has no aliases."""
    kind = lowering.variable_kind(var)
    # A `CopyOnWrite` must know of each change to its variable.
    has_writer = any(var in ownership.holders for ownership in lowering.writers)
    in_place = lowering.fresh.allows(node) and not has_writer
    in_place = in_place and not lowering.ownership.needs_old_value(node)
    if name == n.MAP_UPDATE:
        _update_map(lowering, var, args, in_place)
        return
    values = lowering.operands(args)
    if in_place and kind == k.LIST:
        if len(values) == 1:
            lowering.out.add(f"{lowering.py(var)}.append({values[0].text})")
        else:
            lowering.out.add(f"{lowering.py(var)}.extend([{argument_list(values)}])")
    elif kind == k.LIST:
        lowering.out.add(f"{lowering.py(var)} = [*{lowering.py(var)}, {argument_list(values)}]")
    else:
        grow = "append" if name == "append" else "push"
        text = f"{lowering.use('std')}.{grow}({lowering.py(var)}, {argument_list(values)})"
        lowering.out.add(f"{lowering.py(var)} = {text}")


def _update_map(lowering: Lowering, var: Var, args: tuple[n.Expr, ...], in_place: bool) -> None:
    key, value = lowering.operands(args[:2])
    name, kind = lowering.py(var), lowering.variable_kind(var)
    if in_place and kind == k.MAP:
        lowering.out.add(f"{name}[{lowering.string_of(key).text}] = {value.text}")
    else:
        lowering.out.add(
            f"{name} = {lowering.use('std')}.with_entries({name}, {key.text}, {value.text})"
        )


def _convert_variable(
    lowering: Lowering, var: Var | None, node: n.Param | n.Assign, source: str = ""
) -> None:
    how = lowering.types.conversion(node)
    if how is not None and var is not None and var.reads:
        check = owned_values.partial_check(lowering, node)
        value = PyExpr(source or lowering.py(var))
        value = converted(value, how, lowering.routine.name, lowering.use, check)
        lowering.out.add(f"{lowering.py(var)} = {value.text}")


def convert_parameters(lowering: Lowering) -> None:
    """Emit the conversions of the arguments that come from a signal or a `delegate`."""
    params = lowering.routine.handler.params if lowering.routine.handler else ()
    for var, param in zip(lowering.statics, params, strict=True):
        _convert_variable(lowering, var, param)
