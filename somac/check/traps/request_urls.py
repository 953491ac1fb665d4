"""Reports the interpolations that are only advice elsewhere, if they reach an outgoing request.

A wrong text on a page is seen, and this service knows both names of a variant. Another service
receives a different request, and may answer it without an error.
"""

from collections.abc import Iterator, Sequence

from ...flow.origins import OriginFinder, Role
from ...flow.term_graph import address_of, term_graph
from ...flow.terms import QUOTING, Origin
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect, builtins_marked
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...typecheck.rules.enum_links import has_wire_names
from ..context import CheckContext
from .findings import trap

_ADVICE = {"E652": "A343", "E653": "A466"}
_CLEANERS = builtins_marked("one-way") | builtins_marked("pathless") | {"url_encode", QUOTING}


def check_request_urls(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each `${…}` and each enum with wire names that is interpolated into an address."""

    def role_of(origin: Origin) -> Role:
        node = origin.mark.node
        if isinstance(node, n.Str) and any(_mistakes(context, node)):
            return Role.SOURCE | Role.PASSAGE
        use = context.effects.at(origin.mark.body, node)
        return Role.CLEAN if use and use.effects & Effect.NETWORK else Role.PASSAGE

    graph = term_graph(context.program)
    strings: dict[int, n.Node] = {}
    finder = OriginFinder(role_of, follows_operations=True, cleaners=_CLEANERS)
    for use in context.effects.in_bodies(graph.bodies, Effect.NETWORK):
        if (address := address_of(use)) is not None:
            origins = finder.origins(graph.term(use.body, address))
            strings.update((id(x.mark.node), x.mark.node) for x in origins)
    for string in strings.values():
        assert isinstance(string, n.Str)
        yield from _mistakes(context, string)


def without_weaker_advice(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
    """Omit the advice about an interpolation that is an error."""
    errors = {(_ADVICE[d.code], d.span) for d in diagnostics if d.code in _ADVICE}
    return [d for d in diagnostics if (d.code, d.span) not in errors]


def _mistakes(context: CheckContext, string: n.Str) -> Iterator[Diagnostic]:
    for before, hole in zip(("", *string.parts), string.parts, strict=False):
        if not isinstance(hole, n.Hole) or hole.expr is None:
            continue
        span, kind = hole.expr.span, context.types.of(hole.expr)
        if isinstance(before, str) and before.endswith("$"):
            message = "this `$` is sent in the URL of a request: interpolation needs only braces"
            fix = f"write `{{{span.text}}}`; if you mean a dollar sign, write `%24{{{span.text}}}`"
            yield trap("E652", message, string, fix)
        elif has_wire_names(context.program, kind):
            message = (
                f"this request has the name of `{span.text}` in the program, not its wire name"
            )
            fix = (
                f"write `{{url_encode({span.text})}}`; if you mean the program's name, write"
                f" `{{to_string({span.text})}}`"
            )
            edits = (
                () if kind.absence else (Edit(span.start, span.end, f"url_encode({span.text})"),)
            )
            yield trap("E653", message, hole.expr, fix, *edits)
