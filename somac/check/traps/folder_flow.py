"""Where the folder in a path comes from within one call."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import product

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import SETTING, builtins_marked
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ..context import CheckContext
from .host_flow import HostFlow

_FIXES_FOLDER = re.compile(r"[./\\]*[^./\\]")
"""Matches the beginning of a path that has a name. The runtime rejects any later `..`."""
_UNKNOWN = "x"
"""Stands for text that the program does not spell out, which counts as a name."""
_MOST_TEXTS = 64
_HARMLESS_BUILTINS = builtins_marked("one-way") | builtins_marked("pathless")


class FolderFlow(HostFlow):
    """Follows the beginning of one path backwards, to the parameters that clients fill."""

    _fixed = _FIXES_FOLDER

    def __init__(self, context: CheckContext) -> None:
        super().__init__(context)
        self._known_texts: dict[int, set[str]] = {}

    def builtin_operands(self, body: Body, call: n.Call) -> Sequence[n.Node]:
        if call.name in _HARMLESS_BUILTINS:
            return []
        if call.name == "base64_encode" and "base64url" in map(literal_string, call.args[1:]):
            return []
        operands: list[n.Node] = list(call.args[:1])
        for placeholder, value in _substitutions(call):
            matches = filter(None, map(placeholder.search, self._texts(body, call.args[0])))
            if not all(_FIXES_FOLDER.match(match.string[: match.start()]) for match in matches):
                operands.append(value)
        return operands

    def _stand_in(self, body: Body, value: n.Node) -> str:
        """A value that may be `""` or `"./"` leaves the folder to what follows it."""
        return _UNKNOWN if all(map(_FIXES_FOLDER.match, self._texts(body, value))) else ""

    def _texts(self, body: Body, node: n.Node) -> set[str]:
        """Return the texts that an expression may have, as far as the program spells them out."""
        if id(node) not in self._known_texts:
            self._known_texts[id(node)] = {_UNKNOWN}  # for a value that depends on itself
            # Those that begin with dots or separators sort early, and the others matter less.
            texts = sorted(self._spelled_texts(body, node))[:_MOST_TEXTS]
            self._known_texts[id(node)] = set(texts) or {_UNKNOWN}
        return self._known_texts[id(node)]

    def _spelled_texts(self, body: Body, node: n.Node) -> set[str]:
        pieces = list(self._pieces(body, node))
        if len(pieces) != 1 or pieces[0] is not node:
            texts = {""}
            for piece in pieces:
                endings = {piece} if isinstance(piece, str) else self._texts(body, piece)
                texts = set(sorted(map("".join, product(texts, endings)))[:_MOST_TEXTS])
            return texts
        if isinstance(node, n.Call) and (substitutions := list(_substitutions(node))):
            texts = self._texts(body, node.args[0])
            for placeholder, value in substitutions:
                new = self._stand_in(body, value)
                texts = {placeholder.sub(new, text) for text in texts}
            return texts
        return {text for choice in self._choices(body, node) for text in self._texts(*choice)}

    def _choices(self, body: Body, node: n.Node) -> Iterator[tuple[Body, n.Node]]:
        """Yield the expressions whose value an expression may have."""
        settings = self._context.program.settings
        match node:
            case n.Name() | n.If() | n.Match() | n.Block() | n.ExprStmt() | n.Binary(op="??"):
                yield from self._sources(body, node)
            case n.Call(SETTING.name, (n.Str(name), *_)) if name in settings:
                if (default := settings[name].field.default) is not None:
                    yield body, default
            case n.Call() if callee := self._resolution.callee(body, node):
                yield callee, callee.root
                for inner in self._resolution.nodes(callee):
                    if isinstance(inner, n.Return):
                        yield callee, inner.value
            case n.Call(name, (text,)) if name in builtins_marked("keeps"):
                yield body, text


def _substitutions(call: n.Call) -> Iterator[tuple[re.Pattern[str], n.Node]]:
    """Yield what a builtin looks for in its first argument, and the value that it puts there."""
    match call:
        case n.Call("replace", (_, old, new)) if text := literal_string(old):
            yield re.compile(re.escape(text)), new
        case n.Call("regex_replace", (_, pattern, new)) if text := literal_string(pattern):
            with suppress(re.error):
                yield re.compile(text), new
        case n.Call("render", (_, *entries)):
            for key, value in zip(entries[::2], entries[1::2], strict=False):
                name = literal_string(key)
                yield re.compile(re.escape(f"{{{name}}}" if name else "{")), value
