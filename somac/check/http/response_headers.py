"""The headers that a call of `response` may send, however their names and values reach it."""

import re

from ...flow.term_graph import TermGraph
from ...flow.texts import Reading, TextFinder
from ...frontend import nodes as n
from ...resolve.code.bodies import Body

_VERBATIM = Reading(word=re.compile(r"(?!)"))
_HTML_TYPE = re.compile(r"\s*text/html", re.IGNORECASE)


class ResponseHeaders:
    """Finds the headers of `response(status, body, name, value, …)` in one program."""

    def __init__(self, graph: TermGraph) -> None:
        self._graph = graph
        self._finder = TextFinder(_VERBATIM)

    def values(self, body: Body, response: n.Call, header: str) -> list[n.Expr]:
        """Return the arguments that may be the value of a header."""
        pairs = zip(response.args[2::2], response.args[3::2], strict=False)
        wanted = re.compile(f"{header}$", re.IGNORECASE)
        return [value for name, value in pairs if any(self._matches(body, name, wanted))]

    def html_types(self, body: Body, response: n.Call) -> list[bool]:
        """Return, for each content type that a response may have, whether it is `text/html`."""
        types = self.values(body, response, "Content-Type")
        return [*self._matches(body, value, _HTML_TYPE) for value in types]

    def _matches(self, body: Body, node: n.Expr, start: re.Pattern[str]) -> list[bool]:
        texts = self._finder.texts(self._graph.term(body, node))
        # An empty text stands for literals that were too many to keep.
        return [not x or (isinstance(x[0], str) and bool(start.match(x[0]))) for x in texts]
