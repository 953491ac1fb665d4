"""Finds the secret settings with which a program may sign, so that a node can reject short ones."""

from collections.abc import Iterable

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.settings import setting_read
from ...frontend.program import Program, per_program
from .call_syntax import calls
from .callgraph import call_graph
from .name_resolution import BuiltinCall


@per_program
def signing_settings(program: Program) -> frozenset[str]:
    """Return the settings that the key of an `hmac` names.

    If it names none, it may be any that its handler, a caller or a callee reads.
    """
    graph, names = call_graph(program), set[str]()
    resolution = graph.resolution
    for body in (body for body in graph.bodies if not body.is_test):
        for call in (call for call in calls(resolution.nodes(body)) if call.name == "hmac"):
            if not (call.args and isinstance(resolution.call(body, call), BuiltinCall)):
                continue
            if named := _settings_in(walk(call.args[0])):
                names |= named
                continue
            callers = graph.reachable([body], lambda x: (edge.caller for edge in graph.callers(x)))
            for other in (x for x in (*callers, *graph.reachable([body])) if not x.is_test):
                names |= _settings_in(resolution.nodes(other))
    return frozenset(names)


def _settings_in(nodes: Iterable[n.Node]) -> set[str]:
    return {name for node in nodes if (name := setting_read(node))}
