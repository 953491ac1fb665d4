"""Decides whether a name means a builtin or the program's handler of that name.

A rarely used builtin, such as `load`, leaves its name to a handler. Released programs may use both,
so the builtin keeps the name if any call may be meant for it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from . import nodes as n
from .ast_walk import walk
from .builtins import BUILTINS, Builtin, Effect
from .program import Program, per_program

_FILE_NAME = re.compile(r"[^@]*\.[a-z]\w{1,4}")


def yields_to_handlers(program: Program, builtin: Builtin) -> bool:
    """Return whether a call without a lambda goes to a handler of the same name, if any."""
    if builtin.rare:
        return builtin.name not in _contested_names(program)
    return builtin.yields_to_handlers


@per_program
def _contested_names(program: Program) -> set[str]:
    """Return the names of handlers that a rarely used builtin takes precedence over."""
    names = {name for name in program.handlers if name in BUILTINS and BUILTINS[name].rare}
    if not (names and program.has.rare_builtin_names):
        return names
    return {
        call.name
        for cell in program.all_cells
        for section in cell.sections
        for call, count in _calls(section)
        if call.name in names and _may_mean_builtin(program, cell, section, call, count)
    }


def _calls(section: n.Node) -> Iterator[tuple[n.Call, int]]:
    """Yield each call with its number of arguments, also before pipes have become calls."""
    piped = set()
    for node in walk(section):
        if isinstance(node, n.Pipe):
            piped.add(id(node.right))
        elif isinstance(node, n.Call):
            yield node, len(node.args) + (id(node) in piped)


def _may_mean_builtin(
    program: Program, cell: n.Cell, section: n.Node, call: n.Call, count: int
) -> bool:
    builtin, is_test = BUILTINS[call.name], cell.kind == "test" or isinstance(section, n.Test)
    handlers = [
        handler for owner, handler in program.handlers[call.name] if is_test or owner is cell
    ]
    if builtin.max_args is not None and count > builtin.max_args:
        return False
    if not any(handler.takes(count) and handler is not section for handler in handlers):
        return True
    if builtin.effects & Effect.NETWORK:  # any String may be an address
        return not is_test
    scope = call if is_test else section
    return any(isinstance(node, n.Str) and _FILE_NAME.fullmatch(node.value) for node in walk(scope))
