"""Builds the nodes of pages from their parse trees."""

from collections.abc import Callable
from functools import partial
from typing import Any

from .. import nodes as n
from ..source import Span
from .parse_tree import ParseTree
from .workflows import Builder


def _parts(tree: ParseTree) -> dict[str, ParseTree]:
    return {kid.name: kid for kid in tree.kids}


def _options(builder: Builder, tree: ParseTree) -> tuple[n.PageOption, ...]:
    def argument(kid: ParseTree) -> Any:
        if kid.name == "string":
            return builder.build(kid)
        path = ".".join(word.text for word in kid.kids if word.name == "lower")
        order = " desc" if "descending" in _parts(kid) else ""
        return n.Str(path + order, span=builder.span(kid))

    listed = _parts(tree).get("page_options")
    written = listed.kids if listed else []
    return tuple(
        n.PageOption(kid.kids[0].text, tuple(map(argument, kid.kids[1:])), span=builder.span(kid))
        for kid in written
    )


def _heading(builder: Builder, tree: ParseTree) -> n.Heading:
    word, value = tree.kids
    return n.Heading(builder.build(value), word.text == "title", span=builder.span(tree))


def _plain(kind: Callable[..., n.Node], builder: Builder, tree: ParseTree) -> n.Node:
    """Return a node whose fields are the parts of its rule."""
    return kind(*map(builder.build, tree.kids), span=builder.span(tree))


def _table(builder: Builder, tree: ParseTree) -> n.Table:
    rows, *link, columns = tree.kids
    address = builder.build(link[0].kids[0]) if link else None
    return n.Table(builder.build(rows), builder.build(columns), address, span=builder.span(tree))


def _rows(builder: Builder, tree: ParseTree) -> n.PageRows:
    row, source, *condition = (kid for kid in tree.kids if kid.name != "page_options")
    return n.PageRows(
        _options(builder, tree),
        n.Binding(row.text, span=builder.span(row)),
        builder.build(source),
        builder.build(condition[0]) if condition else None,
        span=builder.span(tree),
    )


def _lookup(builder: Builder, tree: ParseTree) -> n.Lookup:
    name, *params, rows, label = tree.kids
    declared = builder.build(params[0]) if params else ()
    return n.Lookup(
        name.text, declared, builder.build(rows), builder.build(label), span=builder.span(tree)
    )


def _column(builder: Builder, tree: ParseTree) -> n.Column:
    head, *rest = tree.kids
    value = builder.build(rest[0]) if rest else None
    if head.name == "string":
        return n.Column("", builder.build(head), value, span=builder.span(tree))
    return n.Column(head.text, None, value, span=builder.span(tree))


def _button(builder: Builder, tree: ParseTree) -> n.Button:
    parts = _parts(tree)
    row, address = (
        builder.build(parts[name].kids[0]) if name in parts else None
        for name in ("button_row", "button_address")
    )
    return n.Button(
        builder.build(parts["string"]),
        _target(builder, [kid for kid in tree.kids if kid.name == "name"], parts["arguments"]),
        builder.build(parts["arguments"]),
        _options(builder, tree),
        row,
        address,
        parts["button_word"].text == "form",
        span=builder.span(tree),
    )


def _target(builder: Builder, names: list[ParseTree], arguments: ParseTree) -> n.Expr:
    """Return `f()`, `Cell.f()` or `module.Cell.f()` as the parser reads any other call."""
    first = builder.span(names[0])

    def up_to(last: ParseTree) -> Span:
        return Span(first.source, first.start, builder.span(last).end)

    if len(names) == 1:
        return n.Call(names[0].text, (), span=up_to(arguments))
    owner: n.Expr = n.Name(names[0].text, span=first)
    for name in names[1:-1]:
        owner = n.Field(owner, name.text, span=up_to(name))
    return n.Method(owner, names[-1].text, (), span=up_to(arguments))


VISITORS: dict[str, Callable[[Builder, ParseTree], n.Node]] = {
    "heading": _heading,
    "show": partial(_plain, n.Show),
    "history": partial(_plain, n.History),
    "figure": partial(_plain, n.Figure),
    "chart": partial(_plain, n.Chart),
    "table": _table,
    "page_rows": _rows,
    "lookup": _lookup,
    "column": _column,
    "button": _button,
}
"""The function for each grammar rule."""
