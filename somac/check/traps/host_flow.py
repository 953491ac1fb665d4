"""Where the host in a URL comes from within one call."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import children, supplied_names
from ...frontend.catalogue.builtins import SETTING, builtins_marked
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body
from ..context import CheckContext

_FIXES_HOST = re.compile(r"/[^/\\]|[^/]*[?#]|[^/]*[^/:]/|(?:[a-z]+:)?//[^/]+[/?#]", re.IGNORECASE)
"""Matches a beginning after which nothing can change the host."""
_TEXT_TYPES = ("String", "Any", "Map", "List", "Request")
_KEEP_HOST = builtins_marked("keeps") | builtins_marked("leads") | {"get"}
"""The builtins whose result may begin like their first argument."""


class HostFlow:
    """Follows the beginning of one address backwards, to the parameters that clients fill."""

    _fixed = _FIXES_HOST

    def __init__(self, context: CheckContext) -> None:
        self._context = context
        self._resolution = context.resolution
        self._seen: set[int] = set()

    def reaches(self, body: Body, node: n.Node) -> bool:
        """Return whether a request may decide the host in the value of `node`."""
        if id(node) in self._seen:
            return False
        self._seen.add(id(node))
        if isinstance(node, n.Name) and self.is_client_input(body, node.name):
            return True
        return any(self.reaches(*source) for source in self._sources(body, node))

    def is_client_input(self, body: Body, name: str) -> bool:
        program = self._context.program
        params = body.handler.params if body.handler else ()
        types = [param.type.name for param in params if param.name == name]
        is_text = any(kind in _TEXT_TYPES or kind in program.records for kind in types)
        variants = (variant for kind in types for variant in program.sums.get(kind, {}).values())
        is_text = is_text or any(variant.shape != "unit" for variant in variants)
        return is_text and any(body.root is other.root for other in client_handlers(program))

    def _sources(self, body: Body, node: n.Node) -> Iterator[tuple[Body, n.Node]]:
        if isinstance(node, n.Name):
            yield from self.assigned(body, node.name)
        else:
            yield from ((body, part) for part in self.leading_parts(body, node))

    def assigned(self, body: Body, name: str) -> Iterator[tuple[Body, n.Node]]:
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

    def leading_parts(self, body: Body, node: n.Node) -> list[n.Node]:
        """Return the operands with which a value may begin. Stored values have none."""
        requests = self._context.program.requests(body.handler) if body.handler else ()
        match node:
            case n.Str() | n.Binary(op="+"):
                return self._leading_holes(body, node)
            case n.Call() if self.joined_parts(body, node):
                return self._leading_holes(body, node)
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

    def _leading_holes(self, body: Body, text: n.Node) -> list[n.Node]:
        holes: list[n.Node] = []
        prefix = ""
        for part in self._pieces(body, text):
            if self._fixed.match(prefix):
                break
            if isinstance(part, str):
                prefix += part
            else:
                holes.append(part)
                if not prefix and isinstance(part, n.Name) and self._ends_after_host(body, part):
                    break
                prefix += self._stand_in(body, part)
        return holes

    def _stand_in(self, body: Body, value: n.Node) -> str:
        """Return the text that a value counts as, for what follows it."""
        return "x"

    def _ends_after_host(self, body: Body, variable: n.Name) -> bool:
        """Return whether nothing that is appended to a local variable can change its host."""
        if variable.name in body.params:
            return False
        values = (list(self._pieces(*value)) for value in self.assigned(body, variable.name))
        beginnings = [
            "".join(x if isinstance(x, str) else self._stand_in(body, x) for x in pieces)
            for pieces in values
            if pieces[:1] != [variable]  # `url = url + query` keeps the beginning
        ]
        return bool(beginnings) and all(map(self._fixed.match, beginnings))

    def joined_parts(self, body: Body, node: n.Node) -> list[n.Expr]:
        """Return the strings that a call of `concat` or `join` puts together, if they are known."""
        match node:
            case n.Call("concat", parts) if self._context.types.of(node).kind == "String":
                return list(parts)
            case n.Call("join", (joined, *separator)) if len(separator) < 2:
                items = self._items(body, joined)
                return [part for item in items for part in (*separator, item)][len(separator) :]
        return []

    def _items(self, body: Body, items: n.Node) -> Sequence[n.Expr]:
        """Return the items of a List literal, also through a variable that has no other value."""
        if isinstance(items, n.Name) and items.name not in body.params:
            name = items.name
            values = [value for _, value in self.assigned(body, name)]
            is_declared = any(
                isinstance(node, n.Let) and node.name == name
                for node in self._resolution.nodes(body)
            )
            if is_declared and len(values) == 1:
                items = values[0]
        return items.items if isinstance(items, n.ListLit) else ()

    def builtin_operands(self, body: Body, call: n.Call) -> Sequence[n.Node]:
        """Return the arguments with whose text the result of another builtin may begin."""
        return call.args[:1]

    def _pieces(self, body: Body, text: n.Node) -> Iterator[str | n.Node]:
        """Yield the literal text and the values that make up a string, in order."""
        settings = self._context.program.settings
        match text:
            case n.Str():
                for part in self._resolution.scopes(body).parts(text):
                    if isinstance(part, str):
                        yield part
                    elif part.expr is not None:
                        yield from self._pieces(body, part.expr)
            case n.Binary("+", left, right):
                yield from self._pieces(body, left)
                yield from self._pieces(body, right)
            case n.Call() if operands := self.joined_parts(body, text):
                for operand in operands:
                    yield from self._pieces(body, operand)
            case n.Call(SETTING.name, (n.Str(name), *_)):
                # Its default shows whether a setting ends in a host or in a path.
                default = settings[name].field.default if name in settings else None
                yield default.value if isinstance(default, n.Str) and default.value else text
            case _:
                yield text
