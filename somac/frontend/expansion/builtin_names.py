"""Decides whether a name means a builtin or the program's handler of that name.

A rarely used builtin, such as `render`, leaves its name to a handler if all calls fit that handler.
Each such call would otherwise be the error A436, so no working program changes its meaning.
"""

from collections.abc import Iterator

from .. import nodes as n
from ..ast_walk import walk
from ..catalogue.builtins import BUILTINS, Builtin
from ..program import Program, handlers_of, per_program


def yields_to_handlers(program: Program, builtin: Builtin) -> bool:
    """Return whether a call without a lambda goes to a handler of the same name, if any."""
    if builtin.rare:
        return builtin.name not in _contested_names(program)
    return builtin.late or builtin.lambda_only


def hides_handlers(program: Program, name: str) -> bool:
    """Return whether a builtin takes precedence over handlers of `name`."""
    return name in BUILTINS and not yields_to_handlers(program, BUILTINS[name])


def _is_rare(name: str) -> bool:
    return name in BUILTINS and BUILTINS[name].rare


@per_program
def _contested_names(program: Program) -> set[str]:
    """Return the names of handlers that a rarely used builtin takes precedence over."""
    names = set(filter(_is_rare, program.handlers))
    if not names:
        return names
    constants = (*module.consts for module in program.modules)
    return {name for const in constants for name, _ in _calls(const)} | {
        name
        for cell in program.all_cells
        for section in cell.sections
        for name, count in _calls(section)
        if name in names and not _fits_handler(program, cell, section, name, count)
    }


def _calls(section: n.Node) -> Iterator[tuple[str, int]]:
    """Yield each call's name and number of arguments, also before pipes have become calls."""
    piped = set()
    for node in walk(section):
        if isinstance(node, n.Pipe):
            piped.add(id(node.right))
        elif isinstance(node, n.Call):
            yield node.name, len(node.args) + (id(node) in piped)


def _fits_handler(program: Program, cell: n.Cell, section: n.Node, name: str, count: int) -> bool:
    """Return whether a call fits another handler of its cell, or in a test one of any cell."""
    if isinstance(section, n.Const):  # it can call only builtins
        return False
    handler = handlers_of(cell).get(name)
    is_test = isinstance(section, n.Test) or (
        cell.kind == "test" and isinstance(section, n.PropertyTest)
    )
    if handler is None and is_test:
        handler = next((handler for _, handler in program.handlers_for(cell, name)), None)
    return handler is not None and handler is not section and handler.takes(count)
