"""Gives the page's locale to the texts and values in its body.

title "Lease {id}"          →   title "{translate("Lease {id}", _view)}"
Ui.link("Help", "/help")    →   Ui.link(translate("Help", _view), "/help")
role: display(m.role)       →   role: display(m.role, _view)
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, cast

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..workflows import syntax as s
from .cell_pages import CellPages
from .labels import is_wording, label_of_piece
from .syntax import VIEW, interpolated, names_in, placed

_OWN_VIEW = "view"
"""The variable by which a page's own code has its `PageView`."""
_LABELLED_PIECES = ("up", "heading", "text", "figure", "button", "post_button", "download")
"""The pieces of the library that translate their second argument."""


def localized(pages: CellPages, page: n.Page) -> n.Page:
    """Return a page whose shown parts use its view. What it computes for a route stays neutral."""

    labelled = [pages.ui(piece).name for piece in _LABELLED_PIECES]

    def shown(node: n.Node) -> n.Node:
        match node:
            case n.Call("display", (value,)) if not pages.types.handler(node.name):
                return placed(replace(node, args=(value, n.Name(VIEW))), node.span)
            case n.Call(name, (n.Str() as text, *rest)) if name == pages.ui("link").name:
                is_local = _has_words(text) or _has_holes(text)
                return replace(node, args=(_translated(text), *rest)) if is_local else node
            case n.Call(name, (view, text, *rest)) if name in labelled:
                if not is_wording(pages, page, text):
                    label = label_of_piece(pages, page, with_translations(text))
                    return replace(node, args=(view, label, *rest))
        return node

    def with_translations(text: Any) -> Any:
        """Translate the program's own words in a value that may also be users' text."""
        if isinstance(text, n.Str):
            return _translated(text) if _has_words(text) or _has_holes(text) else text
        if isinstance(text, (n.Name, n.Call)) and is_wording(pages, page, text):
            return _translated(text)
        return _with_branches(text, with_translations)

    def part(node: n.Node) -> n.Node:
        match node:
            case n.Heading(n.Str() as text):
                return replace(node, value=_as_template(text))
            case n.Button(text):
                return replace(node, text=_as_template(text))
            case n.PageOption("confirm" | "notice", texts):
                return replace(node, args=tuple(map(_as_template, texts)))
            case n.Column(value=value) if value is not None:
                return rewrite(replace(node, value=_with_local_values(value)), shown)
            case n.Figure(label, value):
                figure = replace(node, label=_as_template(label), value=_with_local_values(value))
                return rewrite(figure, shown)
            case n.Heading(value) if not is_wording(pages, page, value):
                return rewrite(replace(node, value=with_translations(value)), shown)
        return node

    def block(statements: n.Block) -> n.Block:
        return replace(statements, statements=tuple(map(statement, statements.statements)))

    def statement[S: n.Node](node: S) -> S:
        match node:
            case n.ExprStmt():
                return cast("S", rewrite(_with_local_values(node), shown))
            case n.If(_, then, n.Block() as otherwise):
                return replace(node, then=block(then), otherwise=block(otherwise))
            case n.If(_, then, otherwise):
                return replace(node, then=block(then), otherwise=otherwise and statement(otherwise))
        return node

    body = block(rewrite(page.body, part))
    if _uses_view(pages, page):
        binding = placed(s.let(_OWN_VIEW, VIEW), page.body.span)
        body = replace(body, statements=(binding, *body.statements))
    return replace(page, body=body)


def _uses_view(pages: CellPages, page: n.Page) -> bool:
    """Return whether a page uses the name `view` without declaring it."""
    if _OWN_VIEW not in names_in([page.body]) or pages.types.slot(n.Name(_OWN_VIEW), {}):
        return False
    nodes = list(walk(page))
    declared = {x.name for x in nodes if isinstance(x, n.Param | n.Let | n.Binding)}
    declared |= {x.row.name for x in nodes if isinstance(x, n.PageRows)}
    declared |= {x.param for x in nodes if isinstance(x, n.Lambda)}
    return n.Name(_OWN_VIEW) in nodes and _OWN_VIEW not in declared


def _has_words(text: n.Str) -> bool:
    return any(letter.isalpha() for part in text.parts if isinstance(part, str) for letter in part)


def _has_holes(text: n.Str) -> bool:
    return any(isinstance(part, n.Hole) for part in text.parts)


def _with_local_values(shown: Any) -> Any:
    """Return a shown value whose interpolations, as in "{kilos} kg", have the page's notation."""
    if isinstance(shown, n.Str):
        return _as_template(shown)
    return _with_branches(shown, _with_local_values)


def _with_branches(shown: Any, convert: Callable[[Any], Any]) -> Any:
    """Return a value with each of its alternatives or concatenated parts converted."""
    match shown:
        case n.If(_, then, otherwise):
            return replace(shown, then=convert(then), otherwise=convert(otherwise))
        case n.Binary("+" | "??", left, right):
            return replace(shown, left=convert(left), right=convert(right))
        case n.Block((*earlier, last)):
            return replace(shown, statements=(*earlier, convert(last)))
        case n.Match(_, arms):
            return replace(shown, arms=tuple(replace(x, body=convert(x.body)) for x in arms))
        case n.ExprStmt(value):
            return replace(shown, value=convert(value))
    return shown


def _translated(text: n.Expr) -> n.Call:
    return placed(replace(s.call("translate", text, VIEW), is_builtin=True), text.span)


def _as_template(text: n.Str) -> n.Str:
    """The library translates a fixed text, but cannot know the types of interpolated values."""
    return placed(interpolated([_translated(text)]), text.span) if _has_holes(text) else text
