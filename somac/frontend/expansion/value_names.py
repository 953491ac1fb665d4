"""Finds the names that stand for a whole value, where a List slot means its items.

In `notes |> take(notes.len - 1)`, that is the first `notes` and not the second.
"""

from collections.abc import Iterator, Sequence

from .. import nodes as n
from ..ast_walk import walk
from ..catalogue.builtins import TEMPLATE_FILLERS
from ..catalogue.slot_operations import WRITES

IMPLICIT_VARIABLES = ("caller", "result")


def value_names(nodes: Sequence[n.Node]) -> list[n.Name]:
    """Return the names among the `nodes` of a section that are read as values."""
    excluded = {id(part) for node in nodes for part in _other_uses(node)}
    names = (node for node in nodes if isinstance(node, n.Name) and id(node) not in excluded)
    return [node for node in names if node.name not in IMPLICIT_VARIABLES]


def _other_uses(node: n.Node) -> Iterator[n.Node]:
    match node:
        case n.Field(target) | n.Method(target):
            yield target
        case n.Call(function, args):
            yield from _unread_arguments(function, args)
        case n.Pipe(left, n.Call(function, args)):
            yield from _unread_arguments(function, (left, *args))
        case n.Pipe(_, right):
            yield right


def _unread_arguments(function: str, args: Sequence[n.Node]) -> Iterator[n.Node]:
    # `push(notes, x)` means to write the slot, and would change a copy.
    if function == "push" or function in WRITES:
        yield from args[:1]
    elif function in TEMPLATE_FILLERS:  # "{notes}" is a placeholder there
        strings = (part for arg in args for part in walk(arg) if isinstance(part, n.Str))
        for string in strings:
            yield from walk(string)
