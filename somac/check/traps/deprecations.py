"""The deprecated spellings, with the edits that replace them.

An edit is offered only where the types show that it gives the same result and the same query plan.
"""

import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import count, pairwise

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import BUILTINS
from ...frontend.catalogue.operators import COMPARISONS
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.catalogue.synonyms import WITHOUT_WARNING
from ...frontend.diagnostics import Diagnostic
from ...frontend.source import Source
from ...frontend.syntax.lexer import scan
from ...frontend.syntax.pipes import as_written
from ...frontend.syntax.printer import is_name
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.name_resolution import may_hold_function
from ...typecheck.model import MAPS, SCALARS, Type
from ...typecheck.rules.record_sizes import has_fixed_fields
from ..context import CheckContext
from .calls import hidden_handler, is_update, may_append
from .findings import BuiltinUse, builtin_uses, insert, trap

DEPRECATED = "A438"
_PATH = re.compile(r"[\w.]+")
_SIZES = {
    "List": ("len", "length"),
    "String": ("len", "length"),
    "Bytes": ("len", "length", "size"),
}


class _NoEquivalent(Exception):
    """The preferred spelling cannot express this call, which is therefore not deprecated."""


def check_deprecations(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield a warning for each deprecated spelling."""
    for body in context.bodies:
        for use in builtin_uses(context, body):
            if use.node.site.text.endswith(")"):
                yield from _builtin(use)
        for node in context.resolution.nodes(body):
            if isinstance(node, n.Field | n.Method):
                yield from _member(context, body, node)
            elif isinstance(node, n.Require | n.Ensure | n.Emit):
                yield from _statement(node)


def _builtin(use: BuiltinUse) -> Iterator[Diagnostic]:
    rewrite: Callable[[BuiltinUse], Edit | None]
    if use.node.synonym and use.node.synonym not in WITHOUT_WARNING:
        preferred, rewrite = use.name, _renamed
    elif use.name in _BUILTINS:
        preferred, rewrite = _BUILTINS[use.name]
    else:
        return
    if hidden_handler(use):
        return  # a rewrite would silence that error, and keep the wrong function
    try:
        edit = rewrite(use)
    except _NoEquivalent:
        return
    yield _deprecated(f"{use.node.spelling}(…)", preferred, use.node, *filter(None, [edit]))


def _deprecated(old: str, preferred: str, node: n.Node, *edits: Edit) -> Diagnostic:
    how = "or run `soma fix`" if edits else "after checking that it gives the same result here"
    return trap(DEPRECATED, f"`{old}` is deprecated", node, f"write `{preferred}`, {how}", *edits)


def _member(context: CheckContext, body: Body, node: n.Field | n.Method) -> Iterator[Diagnostic]:
    span, name = node.span, node.spelling
    at = span.source.text.find(f".{name}", node.target.span.end, span.end)
    if at < 0:
        return
    if context.resolution.slot(body, node.target):
        if node.synonym and name not in WITHOUT_WARNING:
            new = f".{node.name}"
            yield _deprecated(f".{name}", new, node, Edit(at, at + 1 + len(name), new))
    elif _is_size(context, node) and "?." not in span.text:
        edits = insert(span.start, "len("), Edit(at, span.end, ")")
        yield _deprecated(f".{name}", "len(x)", node, *edits)


def _is_size(context: CheckContext, node: n.Field | n.Method) -> bool:
    owner = context.types.of(node.target)
    declarations = context.types.declarations
    if has_fixed_fields(declarations, owner):
        return False  # `len` would count the fields, which A499 reports
    if (fields := declarations.fields(owner)) is not None:
        return node.name in _SIZES["Bytes"] and node.name not in fields
    return node.name in _SIZES.get(owner.kind, ())


def _statement(node: n.Require | n.Ensure | n.Emit) -> Iterator[Diagnostic]:
    span = node.span
    if span.text.startswith("signal"):
        yield _deprecated("signal", "emit", node, Edit(span.start, span.start + 6, "emit"))
    elif span.text.startswith("ensure"):  # the text of the error differs
        yield _deprecated("ensure", 'require … else 409 "…"', node)
    elif isinstance(node, n.Require) and node.otherwise and span.text.endswith(node.otherwise):
        edit = Edit(span.end - len(node.otherwise), span.end, f'"{node.otherwise}"')
        yield _deprecated(f"else {node.otherwise}", f"else {edit.text}", node, edit)


# --- The source text of a call --------------------------------------------------------------------


@lru_cache(maxsize=8)
def _without_comments(source: Source) -> str:
    return scan(source.text).clean


def _arguments(use: BuiltinUse) -> list[str]:
    """Return the text of each argument with its parentheses, its comments and the space before."""
    span, piped = use.node.site, use.node.piped
    code = _without_comments(span.source)
    cuts = [code.index("(", span.start)]
    for arg in use.args[piped:]:
        comma = code.find(",", arg.span.end, span.end)
        cuts.append(span.end - 1 if comma < 0 else comma)
    ranges = [(start + 1, end) for start, end in pairwise(cuts)]
    if piped:
        ranges.insert(0, (use.node.span.start, code.rindex("|>", 0, span.start)))
    texts = [span.source.text[start:end] for start, end in ranges]
    return [
        text.rstrip() if len(text.rstrip()) == len(code[start:end].rstrip()) else text
        for text, (start, end) in zip(texts, ranges, strict=True)
    ]


def _call(use: BuiltinUse, name: str, *rest: str) -> Edit:
    """Return the edit that calls `name` with the same first argument, and then `rest`."""
    hides = use.context.resolution.handler(use.body.cell, name) is not None
    if BUILTINS[name].late and (
        hides
        or may_hold_function(use.context.program, use.body, use.context.nodes(use.body.root), name)
    ):
        raise _NoEquivalent
    first = [] if use.node.piped else _arguments(use)[:1]
    listed = ", ".join(text.lstrip() for text in (*first, *rest))
    return Edit(use.node.site.start, use.node.site.end, f"{name}({listed})")


def _literal(use: BuiltinUse, opening: str, items: list[str], closing: str) -> Edit | None:
    """Return the edit that makes the call a literal, unless its neighbors would absorb that."""
    span, start = use.node.site, use.node.span.start
    code, inside = _without_comments(span.source), ",".join(items)
    last = span.start + len(code[span.start : span.end - 1].rstrip())
    if code[last - 1] in ",(" or not inside[-1:].isspace():
        inside += span.source.text[last - (code[last - 1] == ",") : span.end - 1]
    if opening == "{" and items:
        if not inside[0].isspace():
            inside = " " + inside
        if not inside[-1].isspace():
            inside += " "
    text, before = opening + inside + closing, code[max(0, start - 200) : start]
    if _ABSORBS[opening].search(before) or re.match(r"\s*\n\s*-", code[span.end : span.end + 200]):
        return None
    if opening == "{" and (before.endswith("{") or (not items and before.rstrip()[-1] == ">")):
        text = f"({text})"  # otherwise a literal brace or a block
    return Edit(start, span.end, text)


_ABSORBS = {
    "{": re.compile(r"(?<![\w.])[A-Z]\w*\s*\Z"),  # a named record
    "[": re.compile(r"(?:[)\]}\"]|\blater\b.*\) *|\bwhile\s+)\Z"),  # an index or options
}


# --- Rewrites -------------------------------------------------------------------------------------


def _is(found: Type, *kinds: str) -> bool:
    return not found.absence and all(one.kind in kinds for one in found.options)


def _renamed(use: BuiltinUse) -> Edit | None:
    return _call(use, use.name, *_arguments(use)[1:])


def _record(use: BuiltinUse) -> Edit | None:
    first, texts = int(isinstance(use.node, n.Update)), _arguments(use)
    may_apply = len(texts) == 2 and not _is(use.type(0), *SCALARS)
    if len(texts) % 2 != first or may_apply:
        raise _NoEquivalent
    items, keys = [_spread(text) for text in texts[:first]], set[str]()
    for at in range(first, len(texts), 2):
        written = use.args[at].span.text
        key = written if written.endswith('"') and isinstance(use.args[at], n.Str) else None
        if key is None and not _PATH.fullmatch(written):
            raise _NoEquivalent  # a computed key is clearer as an argument
        name = use.string(at) or ""
        key = name if key and is_name(name) else key or use.quoted(f"{{{written}}}")
        if key in keys or not texts[at].endswith(written):
            return None
        keys.add(key)
        items.append(f"{texts[at].removesuffix(written)}{key}: {texts[at + 1].lstrip()}")
    if use.node.piped and items[1:] and not items[1][0].isspace():
        items[1] = f" {items[1]}"
    return _literal(use, "{", items, "}")


def _spread(text: str) -> str:
    return f"{text.removesuffix(text.lstrip())}...{text.lstrip()}"


def _merge(use: BuiltinUse) -> Edit | None:
    if len(use.args) != 2 or not all(_is(use.type(at), *MAPS) for at in (0, 1)):
        return None  # `merge` ignores `()`
    first, second = _arguments(use)
    return _literal(use, "{", [_spread(first), f" ...{second.lstrip()}"], "}")


def _list(use: BuiltinUse) -> Edit | None:
    if may_append(use) and is_update(use):
        return _call(use, "push", *_arguments(use)[1:])
    if may_append(use) and any(one.dynamic or one.kind == "List" for one in use.type(0).options):
        return None
    return _literal(use, "[", _arguments(use), "]")


def _is_in_query(use: BuiltinUse) -> bool:
    """Return whether the call is a stage or a condition of a pipeline over a slot."""
    resolution = use.context.resolution
    for node in calls(resolution.nodes(use.body)):
        rows = node.args[0] if node.args else node
        while isinstance(rows, n.Call) and rows.args:
            rows = rows.args[0]
        if isinstance(rows, n.Field | n.Method) and resolution.slot(use.body, rows.target):
            inside = (*walk(arg) for arg in node.args[1:])
            if node is use.node or any(one is use.node for one in inside):
                return True
    return False


def _nth(use: BuiltinUse) -> Edit | None:
    if len(use.args) != 2 or _is_in_query(use):
        raise _NoEquivalent
    if use.integer(1) == 0:
        return _call(use, "first")
    items, index = _arguments(use)
    is_postfix = isinstance(as_written(use.args[0]), n.Name | n.Field | n.Method | n.Call)
    if not (is_postfix and _is(use.type(0), "List") and _is(use.type(1), "Int")):
        return None
    return Edit(use.node.span.start, use.node.site.end, f"{items.lstrip()}.get({index.lstrip()})")


def _bottom(use: BuiltinUse) -> Edit | None:
    if _is_in_query(use):
        raise _NoEquivalent  # only `bottom` reads a slot from its end
    is_same = (use.integer(1) or 0) > 0 and _is(use.type(0), "List")
    return _call(use, "slice", f"-{_arguments(use)[1].lstrip()}") if is_same else None


def _substring(use: BuiltinUse) -> Edit | None:
    bounds = use.args[1:2] if use.integer(2) == -1 else use.args[1:]
    if not (_is(use.type(0), "String", "Bytes") and use.args[2:] and all(map(_is_natural, bounds))):
        return None
    return _call(use, "slice", *_arguments(use)[1 : 1 + len(bounds)])


def _is_natural(node: n.Expr) -> bool:
    if isinstance(node, n.Binary):
        return node.op in "+*" and _is_natural(node.left) and _is_natural(node.right)
    return (
        node.value >= 0
        if isinstance(node, n.Int)
        else isinstance(node, n.Call) and node.name == "len"
    )


def _field_lambda(use: BuiltinUse) -> str | None:
    """Return `row => row.field` for the field that the second argument names."""
    field = use.string(1) or ""
    has_rows = _is(use.type(0), "List") and _is(use.type(0).element, *MAPS)
    if not (has_rows and is_name(field)) or field in HIDDEN_FIELDS:
        return None
    names = (f"row{number or ''}" for number in count())
    taken = use.args[-1].span.text
    row = next(name for name in names if name not in taken and name not in use.context.slot_names)
    return f"{row} => {row}.{field}"


def _pluck(use: BuiltinUse) -> Edit | None:
    function = _field_lambda(use)
    return _call(use, "map", function) if function else None


def _by_field(use: BuiltinUse) -> Edit | None:
    """Rewrite a comparison of like types. These builtins convert others, and numeric Strings."""
    function, op = _field_lambda(use), use.string(2) if len(use.args) == 4 else "=="
    if function is None or len(use.args) < 3 or op not in COMPARISONS:
        return None
    column = (use.context.types.declarations.fields(use.type(0).element) or {}).get(
        use.string(1) or ""
    )
    alike = [
        ("Int", "Decimal"),
        *([("String",), ("Bool",)] if op in ("==", "!=") else [("Int", "Float")]),
    ]
    if use.name == "count_by":  # it compares texts, in which 1.0 is not 1.00
        alike[0] = ("Int",)
    value = use.args[-1]
    is_plain = literal_string(value) is not None or _PATH.fullmatch(value.span.text.lstrip("-"))
    if not (column and is_plain and any(_is(column, *k) and _is(use.type(-1), *k) for k in alike)):
        return None
    return _call(use, use.name.removesuffix("_by"), f"{function} {op} {value.span.text}")


def _now(use: BuiltinUse) -> Edit:
    return Edit(use.node.site.start, use.node.site.end, "idiv(now_ms(), 1000)")


def _format_date(use: BuiltinUse) -> Edit | None:
    if not _is(use.type(0), "Int") or use.context.resolution.handler(use.body.cell, "format_time"):
        return None
    seconds = _arguments(use)[0].lstrip()
    time = f"{seconds} * 1000" if _PATH.fullmatch(seconds) else f"({seconds}) * 1000"
    listed = ("now_ms()" if seconds == "now()" else time, *map(use.quoted, ("UTC", "%Y-%m-%d")))
    return Edit(use.node.span.start, use.node.site.end, f"format_time({', '.join(listed)})")


_BUILTINS: dict[str, tuple[str, Callable[[BuiltinUse], Edit | None]]] = {
    n.MAP_LITERAL: ("{ a: 1 }", _record),
    "map": ("{ a: 1 }", _record),
    "with": ("{ ...m, a: 1 }", _record),
    "merge": ("{ ...a, ...b }", _merge),
    "list": ("[a, b]", _list),
    "nth": ("xs[i]` or `xs.get(i)", _nth),
    "bottom": ("slice(xs, -n)", _bottom),
    "substring": ("slice", _substring),
    "pluck": ("map(row => row.field)", _pluck),
    "filter_by": ("filter(row => …)", _by_field),
    "count_by": ("count(row => …)", _by_field),
    "now": ("idiv(now_ms(), 1000)", _now),
    "format_date": ("format_time", _format_date),
}
"""The preferred spelling of each deprecated builtin, and its rewrite."""
