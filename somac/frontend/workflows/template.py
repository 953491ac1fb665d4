"""Builds generated declarations from source text that quotes the program's own nodes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from .. import nodes as n
from ..ast_walk import rewrite
from ..lexer import scan
from ..parser import fast_matcher
from ..parser.ast_builder import AstBuilder
from ..pipes import pipe_as_call
from ..source import Source, Span


class Statements(n.Node):
    """Statements that take the place of one statement in a block."""

    items: tuple[n.Stmt, ...]


def flattened(block: n.Block) -> n.Block:
    """Return a block with its `Statements` spliced in."""
    written: Iterable[Any] = block.statements
    groups = (item.items if isinstance(item, Statements) else [item] for item in written)
    return replace(block, statements=tuple(item for group in groups for item in group))


class Template:
    """Parses the code of the workflow `machine`. Quoted nodes keep their own positions."""

    def __init__(self, machine: str) -> None:
        self._machine = machine
        self._quoted: dict[str, n.Node] = {}
        self.spans: set[Span] = set()

    def quote(self, node: n.Node) -> str:
        """Return the text that stands for a type, an expression, an option or `Statements`."""
        name = f"_quoted_{len(self._quoted)}"
        self._quoted[name] = node
        return f"quoted {name}" if isinstance(node, n.Option) else name

    def statements(self, text: str, span: Span) -> Statements:
        return Statements(self.parse("block", f"{{ {text} }}", span).statements)

    def parse(self, rule: str, text: str, span: Span) -> Any:
        """Return the node of a grammar rule. Its errors are reported at `span`."""
        self.spans.add(span)
        scanned = scan(text)
        tree = fast_matcher.match(rule, fast_matcher.token_stream(scanned))
        parsed = AstBuilder(Source("", text), scanned.clean, legacy=False).build(tree)
        return rewrite(parsed, lambda node: self._placed(node, span))

    def _placed(self, node: n.Node, span: Span) -> n.Node:
        value = getattr(node, "value", None)
        if isinstance(value, Statements | n.Option):
            return value
        match node:
            # Later phases tell nodes apart by identity, so each use gets a copy.
            case n.TypeRef(name) if name in self._quoted:
                return rewrite(self._quoted[name], lambda part: replace(part, span=span))
            case n.Name(name) if name in self._quoted:
                return rewrite(self._quoted[name], replace)
            case n.Call("transition" | "forget"):
                node = replace(node, machine=self._machine)
            case n.Block():
                node = flattened(node)
        return pipe_as_call(replace(node, span=span))
