"""The headers that a call of `response` may send, however their names and values reach it."""

import re

from ...flow.term_graph import TermGraph
from ...flow.terms import Provider, Source
from ...flow.texts import Reading, TextFinder
from ...frontend import nodes as n
from ...resolve.code.bodies import Body

_VERBATIM = Reading(word=re.compile(r"(?!)"))
_MARKUP_TYPE = re.compile(r"\s*(?:text/(?:html|xsl)|[\w.-]+/(?:[\w.+-]+\+)?xml\b)", re.IGNORECASE)
"""Matches HTML and each type of XML, such as SVG, in which a browser may run a script."""
_SANDBOX = re.compile(r"(?:.*;)?\s*sandbox\s*(?:;|$)", re.IGNORECASE)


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

    def markup_types(self, body: Body, response: n.Call) -> list[bool]:
        """Return, for each content type that a response may have, whether it may run a script."""
        policies = self.values(body, response, "Content-Security-Policy")
        if any(all(self._matches(body, policy, _SANDBOX)) for policy in policies):
            return []
        types = self.values(body, response, "Content-Type")
        are_markup = [*self._matches(body, value, _MARKUP_TYPE) for value in types]
        is_download = bool(self.values(body, response, "Content-Disposition"))
        if not is_download and any(self._is_from_client(body, value) for value in types):
            return [True, False]
        return are_markup

    def _is_from_client(self, body: Body, node: n.Expr) -> bool:
        texts = self._finder.texts(self._graph.term(body, node))
        return any(text[:1] == (Source(Provider.CLIENT),) for text in texts)

    def _matches(self, body: Body, node: n.Expr, start: re.Pattern[str]) -> list[bool]:
        texts = self._finder.texts(self._graph.term(body, node))
        # An empty text stands for literals that were too many to keep.
        return [not x or (isinstance(x[0], str) and bool(start.match(x[0]))) for x in texts]
