"""The values in the URLs of `markup`, of which a Map stands for parameters."""

from collections.abc import Iterator

from ..frontend import nodes as n
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..resolve.code.callgraph import CallGraph
from ..resolve.web.html_contexts import AFTER_BASE, PARAMETERS, PATH, VALUE, read_template
from . import model as t
from .context import BodyContext, quoted
from .findings import NodeFacts
from .signatures import Signatures

PARTLY_ENCODED = "E593"


def url_values(graph: CallGraph) -> Iterator[tuple[Body, n.Expr, str]]:
    """Yield each value in a URL, with its position there."""
    resolution = graph.resolution
    for body in graph.bodies:
        for call in calls(resolution.nodes(body)):
            match call:
                case n.Call("markup", (n.Str() as text, *_)) if resolution.builtin(body, call):
                    for part in read_template(resolution.scopes(body).parts(text)).interpolations:
                        if part.hole.expr and part.context in (PATH, AFTER_BASE, PARAMETERS, VALUE):
                            yield body, part.hole.expr, part.context


def note_url_maps(signatures: Signatures, facts: NodeFacts) -> None:
    """Give the Maps in URLs their wire names, and report those in a path."""
    for body, value, position in url_values(signatures.graph):
        kind = facts.types.get(id(value), t.ANY)
        if kind.kind in t.MAPS and position == PARAMETERS:
            BodyContext(signatures, body, facts).send(value)
        elif kind.present.kind in t.MAPS and position in (PATH, AFTER_BASE):
            message = f"`{quoted(value)}` holds parameters, but stands in the path of a URL"
            context = BodyContext(signatures, body, facts)
            context.trap(PARTLY_ENCODED, value, t.STRING, message, "put it after `?` or `&`")
