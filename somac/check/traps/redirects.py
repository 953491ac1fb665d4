"""Redirects whose host a client can choose, which lend a site's name to phishing links."""

from __future__ import annotations

import re
from collections.abc import Iterator

from somart.core.values.response_marker import REDIRECT_STATUSES

from ...frontend import nodes as n
from ...frontend.ast_walk import children, supplied_names
from ...frontend.diagnostics import Diagnostic
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body
from ..context import CheckContext
from .findings import BuiltinUse, builtin_uses, trap

_FIXES_HOST = re.compile(r"/[^/\\]|[?#]|[^/:]+/|(?:[a-z]+:)?//[^/]+[/?#]", re.IGNORECASE)
"""Matches a beginning after which nothing can change the host."""
_TEXT_TYPES = ("String", "Any", "Map", "List", "Request")
_KEEP_HOST = frozenset(
    {"trim", "lowercase", "to_string", "url_decode", "concat", "replace", "slice", "nth", "get"}
    | {"pad_start", "pad_end"}
)
"""The builtins whose result may begin like their first argument."""


def check_redirects(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each redirect without a fallback whose address may come from a request."""
    if not context.program.has.client_responses:
        return
    for body in context.bodies:
        if body.native:
            continue
        for use in builtin_uses(context, body):
            if any(_RequestFlow(context).reaches(body, to) for to in _unchecked_addresses(use)):
                message = "a client can choose the site to which this redirects"
                fix = 'write `redirect(…, "/")`, which uses "/" for an address on another site'
                # No edit: it would break a redirect to another site that the program has checked.
                yield trap("A496", message, use.node, fix)


def _unchecked_addresses(use: BuiltinUse) -> list[n.Expr]:
    """Return the address of `redirect(address)` or of `response(302, …, "Location", address)`."""
    if use.name == "redirect":
        is_status = len(use.args) == 2 and any(x.kind == "Int" for x in use.type(1).options)
        return [use.args[0]] if len(use.args) == 1 or is_status else []
    if use.name != "response" or use.integer(0) not in REDIRECT_STATUSES:
        return []
    names = range(2, len(use.args) - 1, 2)
    return [use.args[at + 1] for at in names if (use.string(at) or "").lower() == "location"]


class _RequestFlow:
    """Follows the beginning of one address backwards, to the parameters that clients fill."""

    def __init__(self, context: CheckContext) -> None:
        self._context = context
        self._resolution = context.resolution
        self._seen: set[int] = set()

    def reaches(self, body: Body, node: n.Node) -> bool:
        """Return whether a request may decide the host in the value of `node`."""
        if id(node) in self._seen:
            return False
        self._seen.add(id(node))
        if isinstance(node, n.Name) and self._is_client_input(body, node.name):
            return True
        return any(self.reaches(*source) for source in self._sources(body, node))

    def _is_client_input(self, body: Body, name: str) -> bool:
        program = self._context.program
        params = body.handler.params if body.handler else ()
        types = [param.type.name for param in params if param.name == name]
        is_text = any(kind in _TEXT_TYPES or kind in program.records for kind in types)
        return is_text and any(body.root is other.root for other in client_handlers(program))

    def _sources(self, body: Body, node: n.Node) -> Iterator[tuple[Body, n.Node]]:
        if isinstance(node, n.Name):
            yield from self._assigned(body, node.name)
        else:
            yield from ((body, part) for part in self._leading_parts(body, node))

    def _assigned(self, body: Body, name: str) -> Iterator[tuple[Body, n.Node]]:
        """Yield the values of a variable, which for a parameter are its callers' arguments."""
        for node in self._resolution.nodes(body):
            if isinstance(node, n.Let | n.Assign) and node.name == name:
                yield body, node.value
            yield from ((body, source) for bound, source in supplied_names(node) if bound == name)
        if name not in body.params:
            return
        position = body.params.index(name)
        for caller in self._context.effects.graph.reaching([body]):
            for node in self._resolution.nodes(caller):
                callee = self._resolution.callee(caller, node) if type(node) is n.Call else None
                if isinstance(node, n.Call) and callee and callee.root is body.root:
                    yield from ((caller, arg) for arg in node.args[position : position + 1])

    def _leading_parts(self, body: Body, node: n.Node) -> list[n.Node]:
        """Return the operands with which a value may begin. Stored values have none."""
        requests = self._context.program.requests(body.handler) if body.handler else ()
        match node:
            case n.Str():
                return self._leading_holes(body, node)
            case n.Binary(op="+", left=n.Str(value=prefix)) if _FIXES_HOST.match(prefix):
                return [node.left]
            case n.Binary(op="+", left=n.Binary() as left):
                return [left]
            case n.Field(name="user" | "ip" | "url", target=n.Name(name)) if name in requests:
                return []
            case n.Field() | n.Method():
                return [node.target]
            case n.Call():
                callee = self._resolution.callee(body, node)
                if callee is None:
                    return list(node.args[:1]) if node.name in _KEEP_HOST else []
                tests = (n.If, n.Match, n.Require, n.Method)
                is_checked = any(isinstance(x, tests) for x in self._resolution.nodes(callee))
                return [] if is_checked else list(node.args)
            case n.If() | n.Match():
                return list(children(node))[1:]
            case n.Block():
                return list(node.statements[-1:])
        return list(children(node))

    def _leading_holes(self, body: Body, text: n.Str) -> list[n.Node]:
        holes: list[n.Node] = []
        prefix = ""
        for part in self._resolution.scopes(body).parts(text):
            if _FIXES_HOST.match(prefix):
                break
            if isinstance(part, str):
                prefix += part
            elif part.expr is not None:
                holes.append(part.expr)
                prefix += "x"
        return holes
