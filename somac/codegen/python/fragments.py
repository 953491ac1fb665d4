"""Finds out what lowered code needs from the function around it, so that it can become a method.

Python's own compiler decides, because lowered code also reads temporaries and the variables of
inlined lambdas, which its Soma source does not name.
"""

import ast
import symtable
from collections.abc import Iterator, Sequence
from inspect import CO_COROUTINE
from textwrap import indent
from typing import NamedTuple

from ..naming.name_mangling import is_global
from .code_writer import INDENT, CodeLine
from .stage_marks import unmarked


class Fragment(NamedTuple):
    """The outer variables that some code `reads`, those that it `binds`, and whether it `waits`."""

    reads: list[str]
    binds: list[str]
    waits: bool


def fragment_of(lines: Sequence[CodeLine], result: str) -> Fragment | None:
    """Analyze unindented statements and an expression, or return None if they cannot move."""
    code = unmarked("\n".join([*(INDENT * line.depth + line.text for line in lines), result]))
    waits = False
    try:
        if lines or "await" in result:
            flags = compile(code, "", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT).co_flags
            waits = bool(flags & CO_COROUTINE)
        module = symtable.symtable(f"async def method():\n{indent(code, INDENT)}", "", "exec")
    except SyntaxError, RecursionError, MemoryError:
        return None  # it returns or leaves a loop, or else `check_nesting` will report it
    method = module.lookup("method").get_namespace()
    reads = sorted({name for name in _outer_names(method) if not is_global(name)})
    return Fragment(reads, [x.get_name() for x in method.get_symbols() if x.is_local()], waits)


def _outer_names(scope: symtable.SymbolTable) -> Iterator[str]:
    if isinstance(scope, symtable.Function):
        yield from scope.get_globals()
    for inner in scope.get_children():
        yield from _outer_names(inner)
