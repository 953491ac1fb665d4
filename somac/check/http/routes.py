"""Checks of a program's HTTP API: its routes, error handler and tokens."""

import re
from collections import defaultdict
from collections.abc import Iterator

from somart.core.model.path_template import REMAINDER, VARIABLE, Segment, segments_of

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.annotations import (
    Target,
    annotation_fix,
)
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.route_paths import PREFIX
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, per_program, sections
from ...resolve.annotations.access_control import SIGNED
from ...resolve.annotations.routes import (
    EMBED,
    ERROR_HANDLER,
    MAX_BODY,
    START_HOOKS,
    STATUS,
    TAG,
    has_effects,
    max_body_of,
    routed_handlers,
    status_of,
)
from ...resolve.code.call_syntax import calls
from ...resolve.code.effects import effects_of
from ..context import CheckContext, error
from .browser_pages import browser_page_errors
from .edge_annotations import edge_annotation_errors
from .parameters import ambiguous_body, check_parameters, forms_without_routes

METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")

_KIND = "invalid_route"
_LITERAL = re.compile(r"(?!\.\.?$|[:*])[^\s{}<>?#%\\\x00-\x1f]+")
"""Excludes `:id`, `<id>` and `*`, which are variables in other frameworks."""
_RESERVED = "__soma"


def check_token_issuer(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the calls of `issue_token` if soma.toml has no `[auth.jwt]`."""
    resolution = context.resolution
    if context.manifest.jwt is not None:
        return
    for body in context.bodies:
        for node in calls(resolution.nodes(body)):
            if node.name == "issue_token" and resolution.builtin(body, node):
                message = "`issue_token` needs a secret, and soma.toml has no [auth.jwt]"
                fix = 'add `[auth.jwt]` with `secret = "env:NAME"` to soma.toml'
                yield error("E405", "missing_secret", message, node, fix)


def check_routes(context: CheckContext) -> Iterator[Diagnostic]:
    """Check each route by itself, then all routes against each other."""
    return iter(_route_diagnostics(context.program))


@per_program
def _route_diagnostics(program: Program) -> tuple[Diagnostic, ...]:
    return tuple(_check_routes(program))


def _check_routes(program: Program) -> Iterator[Diagnostic]:
    routed = [handler for _, handler in routed_handlers(program)]
    shaping = [
        handler
        for cell in program.live
        for handler in sections(cell, n.Handler)
        if ERROR_HANDLER in handler.annotations
    ]
    yield from _unserved(program, {*map(id, routed), *map(id, shaping)})
    yield from edge_annotation_errors(program)
    yield from forms_without_routes(program)
    if not (routed or shaping):
        return
    yield from _unknown_options(program)
    writing = writing_bodies(program)
    valid = []
    for handler in routed:
        if (malformed := _malformed(handler)) is not None:
            yield malformed
            continue
        valid.append(handler)
        yield from check_parameters(program, handler)
        yield from ambiguous_body(program, handler)
        is_read_only = handler.routes[0].method == "GET" and not has_effects(handler)
        if is_read_only and id(handler.body) in writing:
            message = f"handler '{handler.name}' has a GET route, but it may write"
            fix = (
                "use POST, PUT, PATCH or DELETE; or add `effects` to the route if it does no harm"
                " that browsers and proxies repeat and prefetch it, as for a download count"
            )
            yield error("E403", _KIND, message, handler.routes[0], fix)
    yield from _conflicts(valid)
    yield from browser_page_errors(program, writing)
    yield from _check_error_handlers(program, shaping, writing)


def _unserved(program: Program, served: set[int]) -> Iterator[Diagnostic]:
    """Report annotations that look like a route or an error handler but have no effect."""
    for cell in program.all_cells:
        for handler in sections(cell, n.Handler):
            if not handler.routes and served and (bare := set(METHODS) & set(handler.annotations)):
                message = f"route of '{handler.name}': the path is missing"
                fix = f'write `{min(bare)} "/{handler.name}"`'
                yield error("E400", _KIND, message, handler, fix)
            elif id(handler) not in served and (
                handler.routes or ERROR_HANDLER in handler.annotations
            ):
                message = f"requests cannot reach handler '{handler.name}' of cell '{cell.name}'"
                fix = "put it in a top-level cell, under a name that no other handler there has"
                yield error("E400", _KIND, message, (*handler.routes, handler)[0], fix)


def _unknown_options(program: Program) -> Iterator[Diagnostic]:
    """Report options such as a misspelt `prefix`, with which routes would be served elsewhere."""
    for cell in {cell.name: cell for cell, _ in routed_handlers(program)}.values():
        if cell.kind != "cell":
            continue
        for name, _ in cell.options:
            if name not in (PREFIX, TAG):
                message = f"unknown option '{name}' of cell '{cell.name}'"
                fix = annotation_fix(name, Target.CELL)
                yield error("E400", _KIND, message, n.Unit(span=cell.name_span), fix)


def _malformed(handler: n.Handler) -> Diagnostic | None:
    problem = _annotation_problem(handler) or _path_problem(handler.routes[0].path)
    if problem is None:
        return None
    message, fix = problem
    return error("E400", _KIND, f"route of '{handler.name}': {message}", handler.routes[-1], fix)


def _annotation_problem(handler: n.Handler) -> tuple[str, str] | None:
    """Return what is wrong with a route apart from its path, and the fix."""
    method = handler.routes[0].method
    words = [note.partition("(")[0] for note in handler.annotations]
    if len(handler.routes) > 1:
        return "a handler has only one route", "give the other route a handler that calls this one"
    if method in ("HEAD", "OPTIONS"):
        return f"the server responds to {method} itself", "write a GET route"
    if method not in METHODS:
        near = nearest(method.upper(), METHODS)
        return f"unknown method '{method}'", f"write {near or 'one of ' + ', '.join(METHODS)}"
    if handler.name in ("request", "ws") or handler.name.startswith("_"):
        return (
            "`request`, `ws` and names that begin with `_` cannot have a route",
            "rename the handler",
        )
    if handler.name in START_HOOKS and not handler.params:
        return "the startup handler cannot have a route", "rename the handler"
    if SIGNED in words and "{" in handler.routes[0].path:
        return "a signature does not cover path variables", "take these arguments from the body"
    if STATUS in words and not 200 <= (status_of(handler) or 0) <= 299:
        return "`status` takes one number from 200 to 299", "write `status(201)`"
    if EMBED in words and EMBED not in handler.annotations:
        return "`embed` takes no arguments", "write `embed`"
    if MAX_BODY in words and max_body_of(handler) is None:
        return "`max_body` takes one size", 'write `max_body("100MiB")`'
    if MAX_BODY in words and method == "GET":
        return "a GET has no body", "remove `max_body`"
    return None


def _path_problem(path: str) -> tuple[str, str] | None:
    """Return what is wrong with a path template, and the fix."""
    if not path.startswith("/"):
        return "the path must begin with `/`", f'write "/{path}"'
    if "?" in path:
        return "the path has a query", "remove it: other parameters are read from the query"
    segments = path[1:].split("/")
    if segments[0] == _RESERVED:
        return f"paths under /{_RESERVED} are reserved for the runtime", "choose another path"
    without_trailing_slash = segments if segments[-1] else segments[:-1]
    for segment in without_trailing_slash:
        if REMAINDER in segment and not (VARIABLE.fullmatch(segment) and path.endswith(segment)):
            return f"invalid path segment '{segment}'", "end the path with `/{...parameter}`"
        if "}{" in segment or not _LITERAL.fullmatch(VARIABLE.sub("x", segment)):
            fix = "write plain text and `{parameter}`s, with text between any two parameters"
            return f"invalid path segment '{segment}'", fix
    names = VARIABLE.findall(path)
    if len(set(names)) < len(names):
        return "the path has the same variable twice", "give each variable its own parameter"
    return None


def _conflicts(handlers: list[n.Handler]) -> Iterator[Diagnostic]:
    """Report routes that match a common request, unless one of them is more specific."""
    groups: dict[str, list[tuple[n.Handler, list[Segment]]]] = {}
    for handler in handlers:
        route = handler.routes[0]
        groups.setdefault(route.method, []).append((handler, segments_of(route.path)))
    for method, group in groups.items():
        for pair in _candidate_pairs([segments for _, segments in group]):
            (first, earlier), (second, later) = (group[index] for index in pair)
            if (path := _ambiguous_path(earlier, later)) is not None:
                message = f"handlers '{first.name}' and '{second.name}' both match {method} {path}"
                fix = "change one of the routes, or make one a special case of the other"
                yield error("E401", _KIND, message, second.routes[0], fix)


def _candidate_pairs(paths: list[list[Segment]]) -> Iterator[tuple[int, int]]:
    """Yield the indexes of each two paths that have no different literals at one position."""
    with_any_literal: dict[int, set[int]] = defaultdict(set)
    with_literal: dict[tuple[int, Segment], set[int]] = defaultdict(set)
    for index, path in enumerate(paths):
        for position, segment in enumerate(path):
            if len(segment.literals) == 1:
                with_any_literal[position].add(index)
                with_literal[position, segment].add(index)
    for index, path in enumerate(paths):
        later = set(range(index + 1, len(paths)))
        for position, segment in enumerate(path):
            if len(segment.literals) == 1:
                later -= with_any_literal[position] - with_literal[position, segment]
        yield from ((index, other) for other in sorted(later))


def _ambiguous_path(first: list[Segment], second: list[Segment]) -> str | None:
    """Return the paths that match two routes, unless exactly one route covers the other."""
    if len(first) != len(second) and not min(first, second, key=len)[-1].is_remainder:
        return None
    pairs = list(zip(first, second, strict=False))
    if not all(a.overlaps(b) for a, b in pairs):
        return None
    if all(a.covers(b) for a, b in pairs) != all(b.covers(a) for a, b in pairs):
        return None
    return "".join(f"/{b if a.covers(b) else a}" for a, b in pairs)


def _check_error_handlers(
    program: Program, handlers: list[n.Handler], writing: set[int]
) -> Iterator[Diagnostic]:
    for handler in handlers:
        if handler is not handlers[0]:
            problem, fix = f"duplicates '{handlers[0].name}'", "keep only one"
        elif handler.routes:
            problem, fix = "cannot have a route", "remove the route"
        elif len(handler.params) != 1 or program.requests(handler):
            problem, fix = "must take one parameter", f"write `on {handler.name}(error: Map)`"
        elif id(handler.body) in writing:
            problem, fix = "may write, but must be read-only", "remove the write"
        else:
            continue
        yield error("E404", _KIND, f"error handler '{handler.name}' {problem}", handler, fix)


def writing_bodies(program: Program) -> set[int]:
    """Return the root ids of the bodies that may have a side effect, directly or indirectly."""
    wanted = Effect.CHANGES & ~Effect.SESSION  # signing in is necessarily unauthenticated
    effects = effects_of(program)
    return {id(body.root) for body in effects.resolution.bodies() if effects.summary(body) & wanted}
