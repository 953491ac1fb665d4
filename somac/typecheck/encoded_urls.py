"""Decides which values in the URLs of `markup` are percent-encoded already (design/serving.md).

    markup("<a href='/parts?{url_encode({ q })}'>")     // inserted as it is
    markup("<a href='/parts?{q}'>")                     // encoded
    markup("<a href='/parts?{q + url_encode(page)}'>")  // an error

Only the code that has made a String decides, and never its content, which a client may choose.
"""

from collections.abc import Hashable, Iterable, Iterator
from enum import Flag, auto
from functools import reduce

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Builtin, has_trait
from ..resolve.code.call_syntax import calls
from ..resolve.web.html_contexts import AFTER_BASE, PARAMETERS, PATH, VALUE, read_template
from . import model as t
from .context import BodyContext, quoted
from .findings import NodeFacts
from .origins import DEEP, EACH, Part, ValueOrigins
from .signatures import Signatures

PARTLY_ENCODED = "E593"
_RECODING = frozenset({"url_decode", "base64_encode"})


class _Has(Flag):
    """What a String contains, besides letters and digits that the program has written."""

    NOTHING = 0
    ENCODED = auto()  # a result of `url_encode`
    TEXT = auto()  # any other value
    PARAMETERS = auto()  # the program's `&`, `=` or `#`
    ADDRESS = auto()  # the program's `/` or `?`


def note_url_values(signatures: Signatures, facts: NodeFacts) -> None:
    """Record the encoded values in URLs and report the doubtful ones. Give Maps wire names."""
    graph = signatures.graph
    called = [(body, call) for body in graph.bodies for call in calls(graph.resolution.nodes(body))]
    has_encoding = any(call.name == "url_encode" for _, call in called)
    origins = ValueOrigins(graph)
    for body, call in called:
        if call.name != "markup" or not graph.resolution.builtin(body, call):
            continue
        context = BodyContext(signatures, body, facts)
        for value, position in _url_values(context, call):
            if context.type(value).kind in t.MAPS and position == PARAMETERS:
                context.send(value)
            elif context.type(value).present.kind in t.MAPS and position in (PATH, AFTER_BASE):
                message = f"`{quoted(value)}` holds parameters, but stands in the path of a URL"
                context.trap(PARTLY_ENCODED, value, t.STRING, message, "put it after `?` or `&`")
            elif has_encoding:
                forms = _Strings(origins, context).forms(Part(body, value))
                _decide(context, value, forms, is_value=position == VALUE)


def _url_values(context: BodyContext, call: n.Call) -> Iterator[tuple[n.Expr, str]]:
    for template in (arg for arg in call.args[:1] if isinstance(arg, n.Str)):
        for part in read_template(context.scopes.parts(template)).interpolations:
            if part.context in (PATH, AFTER_BASE, PARAMETERS, VALUE):
                assert part.hole.expr is not None
                yield part.hole.expr, part.context


def _decide(context: BodyContext, node: n.Expr, forms: set[_Has], is_value: bool) -> None:
    """In the value of a parameter, as in `?next={back}`, a whole address is text like any other."""
    texts = {form for form in forms if is_value and _Has.ADDRESS in form}
    if not any(_Has.ENCODED in form for form in forms - texts):
        return
    if texts or any(_Has.TEXT in form for form in forms):
        message = f"`{quoted(node)}` may hold both results of `url_encode` and other text"
        fix = "encode each part of it, or none; `markup` encodes a String or a Map by itself"
    elif is_value and any(_Has.PARAMETERS in form for form in forms):
        message = f"`{quoted(node)}` holds parameters, but stands for the value of one"
        fix = "put it after `?` or `&`; or pass it to `url_encode` again, to send it as one value"
    else:
        context.facts.encoded.add(id(node))
        return
    context.trap(PARTLY_ENCODED, node, t.STRING, message, fix)


class _Strings:
    """The forms that Strings may have. Everything that one contains is in one of its forms."""

    def __init__(self, origins: ValueOrigins, context: BodyContext) -> None:
        self._origins, self._context = origins, context
        self._forms: dict[Hashable, set[_Has]] = {}

    def forms(self, part: Part | None) -> set[_Has]:
        """Return what a value may contain, for each way in which it is made."""
        if part is None:
            return {_Has.TEXT}
        if part.key not in self._forms:
            self._forms[part.key] = {_Has.NOTHING}  # for a loop that appends to its own result
            self._forms[part.key] = self._made(part) or {_Has.NOTHING}
        return self._forms[part.key]

    def _made(self, part: Part) -> set[_Has]:
        node, resolution = part.node, self._context.resolution
        if self._context.type(node).kind in ("Int", "Bool"):
            return {_Has.NOTHING}
        if isinstance(node, n.Str):
            pieces = resolution.scopes(part.body).parts(node)
            values = [x.expr for x in pieces if isinstance(x, n.Hole) and x.expr]
            written = _of_literal("".join(x for x in pieces if isinstance(x, str)))
            return {form | written for form in self._joined(part, values)}
        if isinstance(node, n.Binary) and node.op == "+" and not part.path:
            return self._joined(part, (node.left, node.right))
        if isinstance(node, n.Call) and node.args:
            builtin = resolution.builtin(part.body, node)
            if builtin and (forms := self._of_builtin(part, builtin, node)):
                return forms
        return set().union(*map(self.forms, self._origins.of(part)))

    def _of_builtin(self, part: Part, builtin: Builtin, call: n.Call) -> set[_Has]:
        """Return the forms of a builtin's result, or none if it only passes values on."""
        name, first = call.name, call.args[0]
        if name == "url_encode":
            is_query = self._context.type(first).kind in t.MAPS
            return {_Has.ENCODED | _Has.PARAMETERS if is_query else _Has.ENCODED}
        if name == "join" and len(call.args) < 3:
            items = reduce(_Has.__or__, self.forms(part._replace(node=first, path=(EACH,))))
            return {form | items for form in self._joined(part, call.args[1:])}
        if has_trait(name, "joins") or has_trait(name, "keeps"):
            return set() if part.path else self._joined(part, call.args)
        if builtin.returns != "String":
            return set()
        if name in _RECODING or has_trait(name, "one-way") or has_trait(name, "pathless"):
            return {_Has.TEXT}
        # Any other, such as `regex_replace` or `to_json`, may keep the escapes of its arguments.
        inside = (part._replace(node=arg, path=path) for arg in call.args for path in ((), (DEEP,)))
        kept = (form for given in inside for form in self.forms(given) if _Has.ENCODED in form)
        return {_Has.TEXT, *kept}

    def _joined(self, whole: Part, pieces: Iterable[n.Node]) -> set[_Has]:
        forms = {_Has.NOTHING}
        for piece in pieces:
            added = self.forms(whole._replace(node=piece, path=()))
            forms = {before | form for before in forms for form in added}
        return forms


def _of_literal(text: str) -> _Has:
    address = _Has.ADDRESS if {*text} & {*"/?"} else _Has.NOTHING
    return address | _Has.PARAMETERS if {*text} & {*"&=#"} else address
