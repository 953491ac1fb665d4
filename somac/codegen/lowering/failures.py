"""Lowers `try`, `?` and the tests of a job's requests.

let r = try { f() }     →       try: r = ops.succeeded(self.f())
                                except FAILURES as _error: r = ops.failed(_error)
let v = r?              →       if ops.propagates(r): return r
                                v = ops.unwrap(r)
form?                   →       self.soma_valid(form)
reply.status            →       ops.entry(self.soma_tested(reply, "status"), "status")
"""

from ...frontend import nodes as n
from ..analysis import kinds as k
from ..python.literals import string
from ..python.py_expr import (
    DROP,
    RETURN,
    Dest,
    PyExpr,
    into,
)
from .state import Lowering


def try_value(lowering: Lowering, node: n.Try) -> PyExpr:
    name = lowering.temp_for(node)
    deliver_try(lowering, node, into(name))
    return PyExpr(name, k.MAP, constant=True, pure=True)


def deliver_try(lowering: Lowering, node: n.Try, dest: Dest) -> bool:
    """Lower `try`. A body that may write gets a savepoint and is rolled back on failure."""
    if dest.kind == "drop":
        dest = into(lowering.temp_for(node))
    mark = ""
    if lowering.effects.of(lowering.routine, node.body)[1]:
        mark = lowering.temp("mark")
        lowering.out.add(f"{mark} = self.savepoint()")
    error = lowering.temp("error")
    lowering.use("FAILURES")
    lowering.use("ops")
    with lowering.out.suite("try:"):
        value = lowering.expr(node.body)
        if mark and lowering.routines.enforces_rules:
            value = _with_rules_checked(lowering, node, mark, value)
        if value.kind == k.UNIT and not value.pure:
            lowering.deliver(value, DROP)
            value = PyExpr("None")
        outcome = PyExpr(f"ops.succeeded({value.text})", k.MAP)
        lowering.deliver(value if value.error else outcome, dest)
    with lowering.out.suite(f"except FAILURES as {error}:"):
        if mark:
            lowering.out.add(f"self.rollback({mark})")
        failed = "self.soma_caught" if _tracks_failures(lowering) else "ops.failed"
        if lowering.routine.cell.kind == "test" and lowering.types.reads_failures:
            failed = "self.soma_caught_in_test"
        lowering.deliver(PyExpr(f"{failed}({error})", k.MAP), dest)
    return dest.kind == "return"


def _with_rules_checked(lowering: Lowering, node: n.Try, mark: str, value: PyExpr) -> PyExpr:
    """Return the value of the body of a `try`, after a check of the rules that it may violate."""
    is_of_workflow = node.span in lowering.routines.program.generated_spans  # it has its own check
    if is_of_workflow:
        return value
    rules = lowering.use("enforced_rules")
    if lowering.routine.cell.kind == "test":
        return PyExpr(f"{rules}.checked({value.text})")
    if value.error:
        return value
    waits = lowering.in_async and lowering.effects.of(lowering.routine, node.body)[0]
    check = "check_attempt" if waits else "check_attempt_now"
    return lowering.awaited(f"{rules}.{check}({mark}, {value.text})", waits)


def _tracks_failures(lowering: Lowering) -> bool:
    is_needed = lowering.routines.passes_failures or lowering.types.reads_failures
    return is_needed and not lowering.routine.source.is_test


def propagate(lowering: Lowering, node: n.Propagate) -> PyExpr:
    """Lower `e?`, which returns early from the handler if `e` is a failed result."""
    value = lowering.expr(node.value)
    if lowering.types.is_of_form(node):
        return PyExpr(f"self.soma_valid({value.text})", static="Value")
    name = value.text
    if not (value.constant and name.isidentifier()):
        name = lowering.temp_for(node)
        lowering.out.add(f"{name} = {value.text}")
    with lowering.out.suite(f"if {lowering.use('ops')}.propagates({name}):"):
        # A result type with a field `error` declares the failure to be data.
        declarations = lowering.types.declarations
        fields = declarations.fields(declarations.result(lowering.routine.source)) or {}
        fails = _tracks_failures(lowering) and "error" not in fields
        if lowering.types.raises(node):
            lowering.out.add(f"raise self.soma_error_of({name})")
        else:
            lowering.deliver(PyExpr(f"self.soma_passed_on({name})" if fails else name), RETURN)
    return PyExpr(f"ops.unwrap({name})")


def tested(value: PyExpr, field: str) -> PyExpr:
    """Return a value whose `field` is about to be read, and which may be a failed request."""
    if value.error:
        return value
    text = f"self.soma_tested({value.text}, {string(field)})"
    return PyExpr(text, value.kind, static=value.static, looks_up=value.looks_up)
