"""Values that are not what their use assumes: an item, a `File`, markup, or a write's result."""

import re
from collections.abc import Iterator
from dataclasses import replace

from somart.core.values.media_types import is_json

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS, Effect, builtins_with
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.annotations.wire_options import streams_files
from ...resolve.code.bodies import Body
from ...typecheck.model import MAPS, Absence
from ...typecheck.rules.record_sizes import has_byte_size
from ..context import CheckContext, diagnose
from .findings import BuiltinUse, builtin_uses, insert, trap
from .propagation import origins
from .statements import discarded

_ELEMENT = re.compile(r"<([a-z]+)\b[^<>]*>.*</\1>")
_WRITERS = builtins_with(Effect.WRITE_FILE)
_STRING_FAMILIES = ("strings", "regular expressions", "formatting", "encodings")
_NEED_STRINGS = {name for name, builtin in BUILTINS.items() if builtin.family in _STRING_FAMILIES}
_NEED_STRINGS -= {"concat", "contains", "join", "url_encode"}  # these read markup
_SEND_FILE = (
    'send the content with `send_file(file)` or `response(200, file.content, "Content-Type", …)`,'
    " or describe it with `file_info(file)`"
)


def check_misread_values(context: CheckContext) -> Iterator[Diagnostic]:
    """Check all bodies."""
    bodies = context.bodies
    uses = [*builtin_uses(context, body) for body in bodies]
    has_markup = "markup" in {use.name for use in uses}
    holds_whole_files = not streams_files(context.program)  # else `streamed_files.py` reports them
    for body in bodies:
        yield from _unreachable_defaults(context, body)
        if holds_whole_files:
            yield from _returned_file(context, body)
    for use in uses:
        if use.name in _WRITERS and not use.body.is_test:
            yield from _ignored_write(use)
        elif use.name == "response":
            yield from _rows_as_csv(use)
            if holds_whole_files:
                yield from _file_as_body(use)
        elif use.name == "join" and len(use.args) < 3:
            yield from _joined_values(use)
        elif use.name == "markup" and use.args:
            yield from _escaped_twice(use)
        elif use.name in _NEED_STRINGS and has_markup:
            yield from _markup_as_string(use)


def _unreachable_defaults(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report `xs[i] ?? x` and `xs[i]?.name`, which fail for a short List."""
    for node in context.resolution.nodes(body):
        if type(node) is n.Binary and node.op == "??":
            lookup, operator = node.left, "??"
            if isinstance(lookup, n.Field) and _is_never_unit(context, lookup):
                lookup = lookup.target
        elif type(node) is n.Binary and node.op in ("==", "!=") and node.right.span.text == "()":
            lookup, operator = node.left, f"{node.op} ()"
            if not _is_never_unit(context, lookup):
                continue
        elif type(node) is n.Match and node.sugar and _is_before(node.subject, "?."):
            lookup, operator = node.subject, "?."
        else:
            continue
        if not (isinstance(lookup, n.Method) and lookup.name == n.INDEX):
            continue
        owner = context.types.of(lookup.target)
        # A tuple has each of its positions, and an optional item gives the operator a use.
        if owner.kind not in ("List", "String", "Bytes") or owner.parts or owner.element.absence:
            continue
        message = f"an index beyond the end of a {owner.kind} fails, so `{operator}` does not apply"
        index = lookup.args[0]
        if owner.kind != "List" or (isinstance(index, n.Int) and index.value < -1):
            yield trap("A504", message, lookup, "test the length first, or use `slice`")
        elif _is_before(lookup, "."):
            yield trap("A504", message, lookup, "write `.get(index)?.field`, or `.last?.field`")
        else:
            fix = "write `.get(index)`, which gives `()` there, or `last(…)` for the index -1"
            yield trap("A504", message, lookup, fix, *_checked_lookup(lookup))


def _is_never_unit(context: CheckContext, node: n.Node) -> bool:
    given = context.types.of(node)
    return not (given.dynamic or given.absence or given.kind in ("Unit", "Variable"))


def _is_before(node: n.Node, text: str) -> bool:
    return node.span.source.text.startswith(text, node.span.end)


def _checked_lookup(lookup: n.Method) -> list[Edit]:
    """Return the edit for a literal index. Another may be negative, for which `get` gives `()`."""
    index, target, end = lookup.args[0], lookup.target, lookup.span.end
    if not isinstance(index, n.Int):
        return []
    brackets = f"[{index.value}]"
    member = ".last" if index.value == -1 else f".get({index.value})"
    if isinstance(target, n.Field) and target.span == target.target.span:
        member = f".{target.name}{member}"  # the loader has added it to the name of a List slot
    return [Edit(end - len(brackets), end, member)] if lookup.span.text.endswith(brackets) else []


def _returned_file(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    types, handler = context.types, body.handler
    if handler and handler.routes and has_byte_size(types.declarations, types.result(body)):
        message = f"'{body.name}' sends its `File` as JSON, with the content in Base64"
        yield diagnose("W420", message, handler, _SEND_FILE)


def _file_as_body(use: BuiltinUse) -> Iterator[Diagnostic]:
    if not has_byte_size(use.context.types.declarations, use.type(1)):
        return
    media = _media_types(use)
    if media and is_json(media[-1] or ""):
        return
    file = use.args[1]
    edits: tuple[Edit, ...] = ()
    # A computed type may be the client's, with which an upload could run scripts on this site.
    if media and media[-1] and isinstance(file, n.Name | n.Field | n.Method):
        edits = (insert(file.span.end, ".content"),)
    elif media and media[-1]:
        edits = (insert(file.span.start, "("), insert(file.span.end, ").content"))
    message = "this sends the `File` as JSON, with the content in Base64"
    yield replace(diagnose("W420", message, file, _SEND_FILE), edits=edits)


def _markup_as_string(use: BuiltinUse) -> Iterator[Diagnostic]:
    if "markup" in use.context.handler_names or use.type(0).kind in ("List", "Map"):
        return
    for argument in use.args:
        if _is_markup(use, argument):
            message = f"`{use.name}` takes a String, and cannot read markup"
            # No edit: the result would be a String, which a page escapes and a route sends as JSON.
            fix = "change the text before it becomes markup, or get the HTML with `to_string(…)`"
            yield trap("A501", message, argument, fix)


def _is_markup(use: BuiltinUse, value: n.Node) -> bool:
    var = use.context.resolution.scopes(use.body).var(value)
    if var is not None and var.origin != "let":  # `origins` sees only what is assigned to it
        return False
    sources = [node for node, _ in origins(use.context, use.body, value)]
    return bool(sources) and all(isinstance(x, n.Call) and x.name == "markup" for x in sources)


def _interpolated(text: n.Node) -> list[n.Expr]:
    parts = text.parts if isinstance(text, n.Str) else ()
    return [part.expr for part in parts if isinstance(part, n.Hole) and part.expr is not None]


def _escaped_twice(use: BuiltinUse) -> Iterator[Diagnostic]:
    """Report a value in `markup(…)` that is a plain string with markup in it."""
    for value in _interpolated(use.args[0]):
        for text, _ in origins(use.context, use.body, value):
            holes = _interpolated(text)
            is_local = any(x is text for x in use.context.resolution.nodes(use.body))
            if is_local and any(_is_markup(use, hole) for hole in holes):
                message = "this string turns markup into text, which the page escapes again"
                yield trap("A502", message, text, 'write `markup("…")` here too')
            elif is_local and (tags := _string_with_tags(use, text)):
                message = "the page escapes the tags in this string, and shows them as text"
                fix = 'write `markup("…")` here too, without `join`; `to_string(…)` shows the tags'
                yield trap("A502", message, tags, fix)


def _string_with_tags(use: BuiltinUse, value: n.Node) -> n.Str | None:
    """Return the string with an HTML element that a value is, or that it joins."""
    match value:
        case n.Call("join", (items, *_)):
            sources = (node for node, _ in origins(use.context, use.body, items))
            return next(filter(None, (_string_with_tags(use, node) for node in sources)), None)
        case n.Call("map", (_, n.Lambda(_, item))):
            return _string_with_tags(use, item)
    return value if isinstance(value, n.Str) and _ELEMENT.search(value.value) else None


def _joined_values(use: BuiltinUse) -> Iterator[Diagnostic]:
    item = use.type(0).element
    if item.kind in (*MAPS, "List") or item.absence is Absence.CHECKED:
        message = f"`join` uses each item of type {item} as text"
        fix = "give each item its String with `map`, or remove `()` with `filter`"
        yield trap("A502", message, use.args[0], fix)


def _rows_as_csv(use: BuiltinUse) -> Iterator[Diagnostic]:
    is_csv = any((media or "").startswith("text/csv") for media in _media_types(use))
    if is_csv and use.type(1).kind == "List":
        message = "this sends the rows as JSON, whatever the `Content-Type`"
        yield trap("A502", message, use.args[1], "format them with `to_csv(…)`")


def _media_types(use: BuiltinUse) -> list[str | None]:
    """Return each `Content-Type` of a `response`, or None for a computed one."""
    names = range(2, len(use.args), 2)
    return [use.string(at + 1) for at in names if (use.string(at) or "").lower() == "content-type"]


def _ignored_write(use: BuiltinUse) -> Iterator[Diagnostic]:
    unused = discarded(use.body, use.context.resolution.nodes(use.body))
    if any(value is use.node for value in unused):
        before, after = "require type_of(", ') == "Bool" else 500 "cannot write the file"'
        message = f"`{use.name}` returns an error instead of failing, which is ignored here"
        fix = f"write `{before}{use.name}(…){after}`; `let _ = …` discards it"
        span = use.node.span
        if span.source.text[: span.start].rstrip().endswith("->"):  # an arm needs a block for it
            before, after = f"{{ {before}", f"{after} }}"
        edits = insert(span.start, before), insert(span.end, after)
        yield trap("A507", message, use.node, fix, *edits)
