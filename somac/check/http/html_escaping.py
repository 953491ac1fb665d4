"""HTML escaping checks: invalid `markup("…")` templates and unescaped data in `html("…")`."""

from collections.abc import Iterator
from dataclasses import replace

from ...flow.term_graph import TermGraph, term_graph
from ...flow.terms import Provider
from ...flow.texts import Reading, TextFinder
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import builtins_marked
from ...frontend.diagnostics import Diagnostic, Severity
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.web.html_contexts import UNWRITTEN, read_template
from ...typecheck.model import MAPS
from ..context import CheckContext, diagnose
from .response_headers import ResponseHeaders

_HTML = Reading(builtins_marked("escapes") | builtins_marked("one-way") | {"url_encode"})
_XML = replace(_HTML, harmful="<")
"""Programs that write feeds and exports often have an escaping helper of their own."""
_UNTRUSTED = (Provider.CLIENT, Provider.COMMAND_LINE, Provider.SERVER, Provider.IMPORT)


def check_markup(context: CheckContext) -> Iterator[Diagnostic]:
    """Report errors in `markup` templates, and unescaped data in `html` calls."""
    graph, of_html, of_xml = term_graph(context.program), TextFinder(_HTML), TextFinder(_XML)
    headers = ResponseHeaders(graph)
    for body in context.bodies:
        for node in calls(context.resolution.nodes(body)):
            if not (node.args and context.resolution.builtin(body, node)):
                continue
            if node.name == "markup" and len(node.args) == 1:
                yield from _template(context, body, node.args[0])
                continue
            page = _page(context, headers, body, node)
            finder = of_xml if page and headers.is_xml(body, node) else of_html
            if page and (location := _unescaped(graph, finder, body, page)):
                yield _injection(node, location)


def _injection(call: n.Call, location: n.Node) -> Diagnostic:
    message = (
        "request or stored data is inserted into this page unescaped, which allows script injection"
    )
    fix = 'use `markup("…")`, which escapes interpolated values'
    if call.name == "response":
        fix += ', or for an upload `send_file` or the header `"Content-Security-Policy", "sandbox"`'
    fix += "; for HTML that is known to be safe, write `trusted_html(…)`"
    return diagnose("A320", message, location, fix)


def _page(
    context: CheckContext, headers: ResponseHeaders, body: Body, call: n.Call
) -> n.Expr | None:
    """Return the argument that a builtin sends as HTML or XML without escaping it."""
    if call.name == "html":
        return call.args[min(len(call.args), 2) - 1]
    are_markup = headers.markup_types(body, call) if call.name == "response" else []
    if not any(are_markup):
        return None
    # After content negotiation, one variable has several types, and a record goes with JSON.
    is_record = context.types.of(call.args[1]).kind in MAPS
    return None if is_record and not all(are_markup) else call.args[1]


def _template(context: CheckContext, body: Body, text: n.Expr) -> Iterator[Diagnostic]:
    if not isinstance(text, n.Str):
        fix = 'use `markup("…")`, and insert trusted HTML with `{trusted_html(text)}`'
        yield Diagnostic("E240", Severity.ERROR, UNWRITTEN, text.span, fix=fix)
        return
    template = read_template(context.resolution.scopes(body).parts(text))
    for problem in template.problems:
        location = text.span if problem.interpolation is None else problem.interpolation.span
        yield Diagnostic(problem.code, Severity.ERROR, problem.message, location, fix=problem.fix)
    for part in template.interpolations:
        if part.is_boolean and not (part.opening or part.is_custom):
            message = "this Boolean attribute is always on, as its value has other parts too"
            fix = 'make one Bool the whole value, as in `checked="{a && b}"`'
            yield diagnose("A321", message, part.hole, fix)


def _unescaped(graph: TermGraph, finder: TextFinder, body: Body, page: n.Expr) -> n.Node | None:
    """Return the first interpolation of a page that may have a client's text, or else the page."""
    parts = graph.effects.resolution.scopes(body).parts(page) if isinstance(page, n.Str) else ()
    holes: list[tuple[n.Node, n.Node]] = [
        (part, part.expr) for part in parts if isinstance(part, n.Hole) and part.expr
    ]
    for location, value in holes or [(page, page)]:
        if any(x.provider in _UNTRUSTED for x in finder.sources(graph.term(body, value))):
            return location
    return None
