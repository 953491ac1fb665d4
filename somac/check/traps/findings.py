"""Constructors for the diagnostics of traps, and the calls that their rules inspect."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck.model import ANY, Type
from ..context import CheckContext, diagnose


def trap(code: str, message: str, node: n.Node, fix: str, *edits: Edit) -> Diagnostic:
    """Return a diagnostic. `soma fix` applies its `edits`; without any, the author decides."""
    return replace(diagnose(code, message, node, fix), edits=edits)


def insert(offset: int, text: str) -> Edit:
    return Edit(offset, offset, text)


class BuiltinUse(NamedTuple):
    """A call of a builtin."""

    context: CheckContext
    body: Body
    node: n.Call
    name: str
    args: tuple[n.Expr, ...]

    def type(self, at: int) -> Type:
        return self.context.types.of(self.args[at]) if at < len(self.args) else ANY

    def string(self, at: int) -> str | None:
        """Return the value of an argument that is a string literal."""
        return literal_string(self.args[at]) if at < len(self.args) else None

    def integer(self, at: int) -> int | None:
        """Return the value of an argument that is an Int literal."""
        return next((one.value for one in self.args[at : at + 1] if isinstance(one, n.Int)), None)

    def quoted(self, text: str) -> str:
        """Return a string literal for this place, which may be inside other strings."""
        literal, span = f'"{text}"', self.node.site
        for one in self.context.nodes(self.body.root):
            around = one.span.start < span.start < one.span.end and one.span.source is span.source
            if around and isinstance(one, n.Str) and not one.triple:
                literal = literal.replace("\\", "\\\\").replace('"', '\\"')
        return literal

    def with_argument(self, text: str) -> Edit:
        """Return the edit that appends a string to the arguments."""
        span, literal = self.node.site, self.quoted(text)
        if span.text == self.name:
            is_value = self.args and not self.node.piped
            call = f"x => {self.name}(x, {literal})" if is_value else f"{self.name}({literal})"
            return Edit(span.start, span.end, call)
        is_separated = span.text[:-1].rstrip().endswith(("(", ","))
        return insert(span.end - 1, literal if is_separated else f", {literal}")


def builtin_uses(context: CheckContext, body: Body) -> Iterator[BuiltinUse]:
    """Yield a use for each of the `written_builtins` of `body`."""
    for node in context.written_builtins(body):
        yield BuiltinUse(context, body, node, node.name, node.args)
