"""Faults to plant in the generator of straight-line code, which its laws must find."""

import re

from somac.codegen.analysis.proved_results import ResultProofs
from somac.codegen.lowering.straight_line import SNAPSHOT, StraightLineLowering
from somac.codegen.python.py_expr import PyExpr


def _with_text(method, pattern, replacement):
    """Return a method of the lowering whose generated text is changed."""
    lower = getattr(StraightLineLowering, method)

    def planted(*args):
        expression = lower(*args)
        return PyExpr(re.sub(pattern, replacement, expression.text), expression.kind)

    return StraightLineLowering, method, planted


_AS_SYSTEM = rf"{SNAPSHOT}.as_system(\1, "
LEAKS = {
    "a lookup ignores policies": _with_text("slot_call", r"^(\S*\]\.get)\(", _AS_SYSTEM),
    "a state ignores policies": _with_text("status_call", r"^(\w*\.status)\(", _AS_SYSTEM),
}
FAULTS = LEAKS | {
    "a helper loses its rights": _with_text("method_call", r"^\w+\.as_system\((.*?), ", r"\1("),
    "every result is proved": (ResultProofs, "is_proved", lambda *_: True),
}
