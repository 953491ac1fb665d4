"""Keeps users' text out of the catalogues. The library translates a String, but not markup.

title if is_new { "New" } else { "Edit" }   →   _title = to_string(if is_new { … })
title note.title                            →   _title = markup("{note.title}")
"""

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..workflows import syntax as s
from .cell_pages import CellPages
from .syntax import builtin, interpolated, placed

Owner = n.Page | n.Handler


def label_of_piece(pages: CellPages, page: n.Page, value: n.Expr) -> n.Expr:
    """Return the argument by which a piece of the library shows a title or a label."""
    text = s.call("to_string", value)
    if is_wording(pages, page, value):
        return text
    return placed(builtin("markup", interpolated([text])), value.span)


def is_wording(pages: CellPages, page: n.Page, value: n.Node) -> bool:
    """Return whether a value is always one of the program's literals, without interpolations."""
    pending: list[tuple[Owner, n.Node]] = [(page, value)]
    seen = set()
    while pending:
        owner, node = pending.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        if isinstance(node, n.Call) and (called := pages.types.handler(node.name)):
            _, callee = called
            returns = (part for part in walk(callee.body) if isinstance(part, n.Return))
            pending += ((callee, result) for result in (callee.body, *returns))
        elif sources := _sources(owner, node):
            pending += ((owner, source) for source in sources)
        elif not isinstance(node, n.Str) or any(isinstance(x, n.Hole) for x in node.parts):
            return False
    return True


def _sources(owner: Owner, node: n.Node) -> list[n.Node]:
    """Return the expressions of which a value is one, or nothing if those are unknown."""
    match node:
        case n.Name(name):
            parts = list(walk(owner))
            if any(isinstance(x, (n.Param, n.Binding)) and x.name == name for x in parts):
                return []
            writes = (x for x in parts if isinstance(x, (n.Let, n.Assign)))
            return [write.value for write in writes if write.name == name]
        case n.If(_, then, otherwise) if otherwise:
            return [then, otherwise]
        case n.Match(_, arms):
            return [arm.body for arm in arms]
        case n.Binary("??", left, right):
            return [left, right]
        case n.ListLit(items):
            return list(items)
        case n.MapLit():
            return [item for _, item in node.entries]
        case n.Block((*_, inner)) | n.ExprStmt(inner) | n.Return(inner) | n.Method(inner, n.INDEX):
            return [inner] if inner else []
    return []
