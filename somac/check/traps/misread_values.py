"""Values that are not what their use assumes: an item, a `File`, markup, or a write's result."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from somart.core.values.media_types import is_json

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS, Effect, builtins_with
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.annotations.wire_options import streams_files
from ...resolve.code.bodies import Body
from ...typecheck.rules.record_sizes import has_byte_size
from ..context import CheckContext, warning
from .findings import BuiltinUse, builtin_uses, insert, trap
from .propagation import origins
from .statements import discarded

_WRITERS = builtins_with(Effect.WRITE_FILE)
_STRING_FAMILIES = ("strings", "regular expressions", "formatting", "encodings")
_NEED_STRINGS = {name for name, builtin in BUILTINS.items() if builtin.family in _STRING_FAMILIES}
_NEED_STRINGS -= {"concat", "contains", "join", "url_encode"}  # these read markup
_SEND_FILE = (
    'send the content with `send_file(file)` or `response(200, file.content, "Content-Type", …)`,'
    " or describe it with `file_info(file)`"
)


def check_misread_values(context: CheckContext) -> Iterator[Diagnostic]:
    """Check all bodies but the `[native]` ones."""
    bodies = [body for body in context.bodies if not body.native]
    uses = [use for body in bodies for use in builtin_uses(context, body)]
    has_markup = any(use.name == "markup" for use in uses)
    holds_whole_files = not streams_files(context.program)  # else `streamed_files.py` reports them
    for body in bodies:
        yield from _unreachable_defaults(context, body)
        if holds_whole_files:
            yield from _returned_file(context, body)
    for use in uses:
        if use.name in _WRITERS and not use.body.is_test:
            yield from _ignored_write(use)
        elif use.name == "response" and holds_whole_files:
            yield from _file_as_body(use)
        elif use.name in _NEED_STRINGS and has_markup:
            yield from _markup_as_string(use)


def _unreachable_defaults(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report `xs[i] ?? x` and `xs[i]?.name`, which fail for a short List."""
    for node in context.resolution.nodes(body):
        if type(node) is n.Binary and node.op == "??":
            lookup, operator = node.left, "??"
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
        if owner.kind != "List":
            yield trap("A504", message, lookup, "test the length first, or use `slice`")
        else:
            fix = "write `.get(index)`, which gives `()` there, or `last(…)` for the index -1"
            yield trap("A504", message, lookup, fix, *_checked_lookup(lookup))


def _is_before(node: n.Node, text: str) -> bool:
    return node.span.source.text.startswith(text, node.span.end)


def _checked_lookup(lookup: n.Method) -> list[Edit]:
    """Return the edit for a literal index. Another may be negative, for which `get` gives `()`."""
    index, target, end = lookup.args[0], lookup.target, lookup.span.end
    if not isinstance(index, n.Int) or index.value < -1:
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
        yield warning("W420", message, handler, _SEND_FILE)


def _file_as_body(use: BuiltinUse) -> Iterator[Diagnostic]:
    if not has_byte_size(use.context.types.declarations, use.type(1)):
        return
    names = range(2, len(use.args), 2)
    media = [use.string(at + 1) for at in names if (use.string(at) or "").lower() == "content-type"]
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
    yield replace(warning("W420", message, file, _SEND_FILE), edits=edits)


def _markup_as_string(use: BuiltinUse) -> Iterator[Diagnostic]:
    if "markup" in use.context.handler_names or use.type(0).kind in ("List", "Map"):
        return
    for argument in use.args:
        var = use.context.resolution.scopes(use.body).var(argument)
        if var is not None and var.origin != "let":  # `origins` sees only what is assigned to it
            continue
        sources = [node for node, _ in origins(use.context, use.body, argument)]
        if sources and all(isinstance(x, n.Call) and x.name == "markup" for x in sources):
            message = f"`{use.name}` takes a String, and cannot read markup"
            edits = insert(argument.span.start, "to_string("), insert(argument.span.end, ")")
            yield trap("A501", message, argument, "get its HTML with `to_string(…)`", *edits)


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
