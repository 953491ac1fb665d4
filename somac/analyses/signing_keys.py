"""Finds the secret settings with which a program may sign, so that a node can reject short ones."""

from ..flow.origins import OriginFinder, Role
from ..flow.term_graph import term_graph
from ..flow.terms import QUOTING, Origin
from ..flow.texts import CONTENT
from ..frontend.declarations.settings import setting_read
from ..frontend.program import Program, per_program
from ..resolve.code.call_syntax import calls


@per_program
def signing_settings(program: Program) -> frozenset[str]:
    """Return the settings from which the key of an `hmac` may be made."""
    graph, names = term_graph(program), set[str]()
    resolution = graph.effects.resolution
    finder = OriginFinder(_role, follows_operations=True, cleaners=frozenset({QUOTING}))
    for body in graph.bodies:
        for call in calls(resolution.nodes(body)):
            if call.name == "hmac" and call.args and resolution.builtin(body, call):
                origins = finder.origins(graph.term(body, call.args[0]), CONTENT)
                names.update(filter(None, (setting_read(x.mark.node) for x in origins)))
    return frozenset(names)


def _role(origin: Origin) -> Role:
    return Role.SOURCE if setting_read(origin.mark.node) else Role.PASSAGE
