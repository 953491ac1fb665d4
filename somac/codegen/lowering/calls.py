"""Lowers a call according to what it resolves to, and the calls of handlers and variables.

Users.find(id)          →       self.app.Users.find(id_)
f(x)                    →       ops.call(f, x, "f")     if `f` is a variable
"""

from collections.abc import Sequence

from somart.core.errors import several_transactions

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import suggest
from ...plan.pipelines import Instance
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, LocalCall, VariantCall
from ...resolve.code.python_modules import FILE_STREAMS
from ..analysis import kinds as k
from ..naming.routines import Routine
from ..python.literals import string
from ..python.py_expr import (
    PyExpr,
    argument_list,
)
from .cell_operations import backfill_id, context_call, run_operation
from .constructors import variant
from .state import Lowering
from .typed_values import as_argument


def call(lowering: Lowering, node: n.Call) -> PyExpr:
    name, args, piped = node.name, node.args, node.piped
    target = lowering.routines.call(lowering.routine, node)
    if isinstance(target, BuiltinCall):
        if target.builtin.convention == "run":
            return run_operation(lowering, node)
        if name == "next_id" and lowering.is_in_migration_file:
            return backfill_id(lowering, node)
        if name in ("publish", "progress") or node.machine:
            return context_call(lowering, name, args, node)
        return lowering.builtin_call(target, name, args, piped)
    if isinstance(target, HandlerCall):
        return lowering.handler_call(target, name, args)
    if isinstance(target, LocalCall):
        return _local_call(lowering, target, name, args, piped)
    if isinstance(target, VariantCall):
        return variant(lowering, target, name, args)
    near = None if piped else suggest(name, lowering.routines.program.handlers)
    error = string(name) if near is None else f"{string(name)}, {string(near)}"
    return lowering.after(lowering.operands(args), lowering.fail(f"undefined_function({error})"))


def _local_call(
    lowering: Lowering, target: LocalCall, name: str, args: Sequence[n.Expr], piped: bool
) -> PyExpr:
    values = lowering.operands(args)
    var, named = lowering.py(target.var), string(name)
    known = lowering.variable_kind(target.var) == k.LAMBDA
    meant = "" if known else suggestion_argument(lowering, name, piped)
    if not values:
        return lowering.fail(f"ops.uncallable({var}, {named}, 0{meant})")
    waits = lowering.effects.lambdas.waits and lowering.routine.source.kind != "test"
    var = f"ops.awaiting({var})" if waits else var
    if len(values) > 1:
        text = f"{lowering.use('ops')}.apply({var}, [{argument_list(values)}], {named}{meant})"
        return lowering.awaited(text, waits)
    text = f"{lowering.use('ops')}.call({var}, {values[0].text}, {named}{meant})"
    return lowering.awaited(text, waits)


def suggestion_argument(lowering: Lowering, name: str, piped: bool) -> str:
    """Return the `meant=` argument with a suggestion for an undefined function, or ""."""
    # `check` has reported any misspelled handler, and this code must not depend on them all.
    near = None if piped else suggest(name, ())
    return f", meant={string(near)}" if near is not None else ""


def handler_call(
    lowering: Lowering, target: HandlerCall, name: str, args: Sequence[n.Expr]
) -> PyExpr:
    routine = lowering.routines.of(target.body.root)
    values = lowering.operands(args)
    source = routine.source
    if not source.takes(len(values)):
        least = f", {source.least}" if source.least < len(source.params) else ""
        error = f"wrong_arity({string(name)}, {len(source.params)}, {len(values)}{least})"
        return lowering.after(values, lowering.fail(error))
    method = lowering.routines.names.of(routine.cell).handlers[routine.source.name]
    if routine.in_steps:
        return _call_in_steps(lowering, routine, name, values)
    listed = handler_arguments(lowering, routine, values)
    static = lowering.module.parameters.types.result(routine)
    return lowering.method_call(routine, method, listed)._replace(static=static)


def copy_call(lowering: Lowering, copy: Instance, args: Sequence[n.Expr]) -> PyExpr:
    """Lower a call of a helper that takes or returns a query."""
    routine = lowering.routines.of(copy.body.root)
    listed = handler_arguments(lowering, routine, lowering.operands(args))
    method = lowering.routines.copies[copy]
    return lowering.method_call(routine, method, listed)._replace(static="Value")


def handler_arguments(lowering: Lowering, callee: Routine, values: Sequence[PyExpr]) -> str:
    pairs = zip(values, lowering.parameter_types(callee), strict=False)
    return ", ".join(as_argument(value, annotation, lowering.use) for value, annotation in pairs)


def _call_in_steps(
    lowering: Lowering, routine: Routine, name: str, values: Sequence[PyExpr]
) -> PyExpr:
    """Lower a call to a handler that contains `each`.

    A property test runs all steps in its own transaction. From anywhere else the call is an error.
    """
    if lowering.routine.source.kind != "property":
        return lowering.after(values, lowering.type_error(several_transactions(name).message))
    method = lowering.routines.names.of(routine.cell).handlers[routine.source.name]
    listed = handler_arguments(lowering, routine, values)
    text = f"{lowering.cell_path(routine.cell)}.{method}({listed})"
    if not routine.is_async:
        return PyExpr(f"{lowering.use('ops')}.within({text})")
    return lowering.awaited(f"{lowering.use('ops')}.within_async(await {text})", True)


def python_call(lowering: Lowering, node: n.PythonCall) -> PyExpr:
    """Lower the body of a handler that is implemented by a Python function."""
    own = [string(lowering.routine.name), string(node.target)]
    options = [f"{word}=True" for word in ("pure", "process") if getattr(node, word)]
    handler = lowering.routine.source.handler
    if handler is not None and FILE_STREAMS in handler.annotations:
        options.append("file_streams=True")
    if node.timeout is not None:
        options.append(f"limit={node.timeout:_}")
    listed = ", ".join(["self", *own, *(v.text for v in lowering.operands(node.args)), *options])
    return lowering.awaited(f"{lowering.use('call_python')}({listed})", True)
