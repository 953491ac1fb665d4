"""Decides which values in the URLs of `markup` are percent-encoded already (design/serving.md).

    markup("<a href='/parts?{url_encode({ q })}'>")     // inserted as it is
    markup("<a href='/parts?{q}'>")                     // encoded
    markup("<a href='/parts?{q + url_encode(page)}'>")  // an error

Only the code that has made a String decides, and never its content, which a client may choose.
"""

from collections.abc import Iterable
from typing import NamedTuple

from ..flow import terms as t
from ..flow.term_graph import is_entity_id, term_graph
from ..flow.terms import ABSENT, Path, Term
from ..flow.texts import Query, Reading, Text, TextFinder
from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect, builtins_marked, has_trait
from ..frontend.program import Program, per_program
from ..resolve.code.call_syntax import calls
from ..resolve.web.html_contexts import VALUE
from ..typecheck import infer
from ..typecheck.context import quoted
from ..typecheck.findings import Trap
from ..typecheck.model import MAPS, STRING
from ..typecheck.url_values import PARTLY_ENCODED, url_values

# The letters of a form say what a String contains, besides the program's letters and digits.
_ENCODED = "%"  # a result of `url_encode`
_TEXT = t.OWN.text  # any other value
_PARAMETERS = "&"  # the program's `&`, `=` or `#`
_ADDRESS = "/"  # the program's `/` or `?`

_RECODING = frozenset({"url_decode", "base64_encode", t.QUOTING})
_CALLING = Effect.DELEGATE | Effect.INDIRECT_CALL
_UNKNOWN: Text = (t.Source(t.Provider.OUTSIDE),)


class EncodedUrls(NamedTuple):
    """The ids of the values that are inserted as they are, and the findings about doubtful ones."""

    encoded: set[int]
    traps: list[Trap]


@per_program
def encoded_urls(program: Program) -> EncodedUrls:
    urls, graph, types = EncodedUrls(set(), []), term_graph(program), infer(program)
    resolution = graph.effects.resolution
    called = (*calls(resolution.nodes(body)) for body in graph.effects.graph.bodies)
    if not any(call.name == "url_encode" for call in called):
        return urls
    strings = _Strings(program)
    for body, value, position in url_values(graph.effects.graph):
        if position == VALUE or types.of(value).kind not in MAPS:
            forms = strings.forms(graph.term(body, value))
            _decide(urls, value, forms, is_value=position == VALUE)
    return urls


def _decide(urls: EncodedUrls, node: n.Expr, forms: set[str], is_value: bool) -> None:
    """In the value of a parameter, as in `?next={back}`, a whole address is text like any other."""
    texts = {form for form in forms if is_value and _ADDRESS in form}
    if not any(_ENCODED in form for form in forms - texts):
        return
    if texts or any(_TEXT in form for form in forms):
        message = f"`{quoted(node)}` may hold both results of `url_encode` and other text"
        fix = "encode each part of it, or none; `markup` encodes a String or a Map by itself"
    elif is_value and any(_PARAMETERS in form for form in forms):
        message = f"`{quoted(node)}` holds parameters, but stands for the value of one"
        fix = "put it after `?` or `&`; or pass it to `url_encode` again, to send it as one value"
    else:
        urls.encoded.add(id(node))
        return
    urls.traps.append(Trap(PARTLY_ENCODED, node, STRING, message, fix))


class _Strings(TextFinder):
    """Finds the forms of Strings: what each contains, in any order and any number of times."""

    def __init__(self, program: Program) -> None:
        digests = builtins_marked("one-way") | builtins_marked("pathless")
        super().__init__(Reading(_RECODING | digests))
        self._graph, self._types = term_graph(program), infer(program)

    def forms(self, term: Term) -> set[str]:
        """Return what a value may contain, for each way in which it is made."""
        texts = (text for text in self.texts(term) if text != (ABSENT,))
        return {"".join(x if isinstance(x, str) else _TEXT for x in text) for text in texts}

    def _query(self, term: Term, path: Path, is_closed: bool) -> Query:
        return Query(term, path, is_closed)

    def _normalized(self, text: Text, path: Path) -> Text:
        letters = sorted({*piece for piece in text if isinstance(piece, str)})
        others = {piece for piece in text if not isinstance(piece, str)}
        return (*letters, *sorted(others, key=hash))

    def _fewer(self, texts: Iterable[Text]) -> list[Text]:
        return [self._normalized(tuple(*text for text in texts), ())]

    def _find(self, term: Term, path: Path, is_closed: bool) -> Iterable[Text]:
        match term:
            case t.Marked():
                return self._at_mark(term, path, is_closed)
            case t.Literal(text) if term is not t.OWN:
                address = [_ADDRESS] if {*text} & {*"/?"} else []
                return [(_PARAMETERS, *address) if {*text} & {*"&=#"} else (*address,)]
            case t.Replaced(template, _, new):
                return self._derived(t.Derived("", [template, new]), path, is_closed)
        return super()._find(term, path, is_closed)

    def _at_mark(self, mark: t.Marked, path: Path, is_closed: bool) -> list[Text]:
        node, use = mark.node, self._graph.effects.at(mark.body, mark.node)
        if mark.slot or isinstance(node, n.Later) or is_entity_id(mark):
            # Another version may have stored anything.
            return [_UNKNOWN, *self._known(mark.value, path, is_closed)]
        if self._types.of(node).kind in ("Int", "Bool"):
            return [()]
        if use and not (use.slot or use.effects & _CALLING or has_trait(use.name, "rearranges")):
            return [_UNKNOWN]
        if not (isinstance(node, n.Call) and node.args):
            return self._known(mark.value, path, is_closed)
        if mark.builtin == "url_encode":
            is_query = self._types.of(node.args[0]).kind in MAPS
            return [(_ENCODED, _PARAMETERS) if is_query else (_ENCODED,)]
        if has_trait(mark.builtin, "joins") and (not path or mark.builtin != "concat"):
            parts = [Query(self._graph.term(mark.body, arg), (), is_closed) for arg in node.args]
            if mark.builtin == "join" and len(parts) < 3:  # two items show how any combine
                parts[:1] = [parts[0]._replace(path=(t.Step.ANY,))] * 2
            return self._joined(parts, ())
        return self._known(mark.value, path, is_closed)
