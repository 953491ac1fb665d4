"""Lowers the statements and expressions of one routine to lines of Python.

Lowering an expression writes the statements that must run before it and returns a `PyExpr`. Where
the checker has proven the operands' types, the result uses Python's own operators; elsewhere it
calls the runtime's `ops`. A statement's value is computed only where it is used.

Read `routine` first, then `state`. The former selects the module for each construct, whose
functions take a `state.Lowering`.
"""

from .context import ModuleContext
from .query_methods import SNAPSHOT
from .routine import RoutineLowering
from .straight_line import StraightLineLowering

__all__ = [
    "SNAPSHOT",
    "ModuleContext",
    "RoutineLowering",
    "StraightLineLowering",
]
