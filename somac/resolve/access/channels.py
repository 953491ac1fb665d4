"""The channels that a program sends events to, and those that its streams listen on."""

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program, per_program
from ..code.alternatives import alternatives
from ..code.bodies import Body
from ..code.call_syntax import calls
from ..code.callgraph import call_graph
from ..code.name_resolution import resolve
from ..web.event_offers import Parts, literal_parts
from .audiences import channels_of


class SentEvent(NamedTuple):
    """A `publish` or an `emit`, with the names and the channels that it may have."""

    body: Body
    node: n.Call | n.Emit
    names: list[Parts]
    channels: list[Parts]


@per_program
def sent_events(program: Program) -> list[SentEvent]:
    """Return the events that are sent outside of tests."""
    resolution, events = resolve(program), []
    for body in (body for body in call_graph(program).bodies if not body.is_test):
        for node in resolution.nodes(body):
            match node:
                case n.Emit(name):
                    names: list[Parts] = [(name,)]
                case n.Call("publish", (first, _, *_)) if resolution.builtin(body, node):
                    names = names_in(program, body, first)
                case _:
                    continue
            to = channels_of(node)
            events.append(
                SentEvent(body, node, names, names_in(program, body, to) if to else names)
            )
    return events


def builtin_calls(program: Program, body: Body, name: str) -> Iterator[n.Call]:
    """Yield the calls of one builtin in a body."""
    resolution = resolve(program)
    named = (call for call in calls(resolution.nodes(body)) if call.name == name)
    return (call for call in named if resolution.builtin(body, call))


def names_in(program: Program, body: Body, node: n.Node) -> list[Parts]:
    """Return the literal text of each name that an expression may give, alone or in a List."""
    names: list[Parts] = []
    for value in alternatives(program, body, node):
        match value:
            case n.ListLit(items):
                names += map(literal_parts, items)
            case n.Call("map", (_, n.Lambda() as function)):
                names.append(literal_parts(function.written))
            case _:
                names.append(literal_parts(value))
    return names


def may_be_equal(first: Parts, second: Parts) -> bool:
    """Return whether two names can be equal, judging by their literal beginnings and ends."""
    if len(first) == 1 and len(second) == 1:
        return first == second
    if len(first) == 1 or len(second) == 1:
        (literal,), pattern = sorted((first, second), key=len)
        return literal.startswith(pattern[0]) and literal.endswith(pattern[-1])
    starts_alike = first[0].startswith(second[0]) or second[0].startswith(first[0])
    return starts_alike and (first[-1].endswith(second[-1]) or second[-1].endswith(first[-1]))
