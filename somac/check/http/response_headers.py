"""The headers that a call of `response` may send, however their names and values reach it."""

import re
from functools import cached_property
from itertools import takewhile

from ...flow.term_graph import TermGraph
from ...flow.terms import Provider, Source
from ...flow.texts import Reading, TextFinder
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.bodies import Body

_VERBATIM = Reading(word=re.compile(r"(?!)"))
_MARKUP_TYPE = re.compile(r"\s*(?:text/(?:html|xsl)|[\w.-]+/(?:[\w.+-]+\+)?xml\b)", re.IGNORECASE)
"""Matches HTML and each type of XML, such as SVG, in which a browser may run a script."""
_PLAIN_XML = re.compile(r"(?!.*html).*xml\b", re.IGNORECASE)
_SANDBOX = re.compile(r"(?:.*;)?\s*sandbox\s*(?:;|$)", re.IGNORECASE)
_ATTACHMENT = re.compile(r"\s*attachment", re.IGNORECASE)
_HARMLESS_TYPE = re.compile(r"image/\(?(?:png|jpe?g|gif|webp)|application/pdf")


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
        dispositions = self.values(body, response, "Content-Disposition")
        is_download = any(all(self._matches(body, x, _ATTACHMENT)) for x in dispositions)
        is_chosen = not is_download and any(self._is_from_client(body, x) for x in types)
        return [True, False] if is_chosen and not self._limits_uploads else are_markup

    def is_xml(self, body: Body, response: n.Call) -> bool:
        """Return whether a response is always XML that is not XHTML."""
        types = self.values(body, response, "Content-Type")
        return bool(types) and all(all(self._matches(body, x, _PLAIN_XML)) for x in types)

    def _is_from_client(self, body: Body, node: n.Expr) -> bool:
        """Return whether a client chooses a media type, and not just one of its parameters."""
        for text in self._finder.texts(self._graph.term(body, node)):
            if Source(Provider.CLIENT) in takewhile(lambda x: ";" not in str(x), text):
                return True
        return False

    @cached_property
    def _limits_uploads(self) -> bool:
        """Whether the program names the types of harmless files, as it would to test an upload."""
        nodes = (*walk(cell) for cell in self._graph.program.all_cells if cell.kind != "test")
        return any(isinstance(node, n.Str) and _HARMLESS_TYPE.search(node.value) for node in nodes)

    def _matches(self, body: Body, node: n.Expr, start: re.Pattern[str]) -> list[bool]:
        texts = self._finder.texts(self._graph.term(body, node))
        # An empty text stands for literals that were too many to keep.
        return [not x or (isinstance(x[0], str) and bool(start.match(x[0]))) for x in texts]
