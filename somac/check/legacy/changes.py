"""The places in an older program where edition 2028 gives valid code another meaning."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from somart.core.base.editions import LATEST

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS, Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.builtin_types import formatted_types, has_int_keys
from ...frontend.linking.name_expansion import LENIENT
from ...frontend.syntax.shorthands import is_optional_access
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...typecheck import infer
from ...typecheck.conversions import Action
from ...typecheck.model import JSON_STRING, Type
from ..context import CheckContext
from ..traps.calls import hidden_handler
from ..traps.findings import BuiltinUse, builtin_uses, insert, quiet, trap
from ..types.type_errors import dynamic_traps
from .external_calls import changes_to_tests, check_job_responses

_REVIEW = "check that clients and stored data allow this"


def check_changes(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the changes that remove a trap, and so may deserve a warning."""
    if not context.program.has.is_legacy:
        return
    yield from _declarations(context)
    yield from check_job_responses(context)
    for body in (one for one in context.bodies if "from_json" in one.root.span.text):
        for use in builtin_uses(context, body):
            if use.name == "from_json" and len(use.args) == 1 and LENIENT not in use.node.site.text:
                yield from _lenient_json(use)


def silent_changes(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the changes to code that is correct as it is, which only an upgrade must consider."""
    yield from (replace(one, code="A439") for one in dynamic_traps(context))
    yield from changes_to_tests(context)
    conversions = infer(replace(context.program, edition=LATEST, analyses={})).facts.conversions
    for body in (one for one in context.bodies if not one.native):
        yield from _propagations(context, body)
        yield from _json_result(context, body)
        yield from _stored_strings(context, body)
        for use in builtin_uses(context, body):
            if use.name in ("to_csv", "write_csv") and use.args and _may_have_unit(use):
                yield _change("writes `()` as an empty cell", use.node)
            elif use.name in BUILTINS and BUILTINS[use.name].rare and hidden_handler(use):
                yield _change("calls the handler here, and not the builtin", use.node)
        for node in context.resolution.nodes(body):
            if isinstance(node, n.Record) and node.name not in context.program.variants:
                yield _change("stores and sends this record without `_type`", node)
            elif isinstance(node, n.Field) and node.name == "size":
                is_slot = context.resolution.slot(body, node.target) is not None
                if not is_slot and context.types.of(node.target).dynamic:
                    yield _change("reads the entry 'size' here, if there is one", node)
            how = conversions.get(id(node))
            is_float = isinstance(node, n.Call) and node.name in ("min", "max", "clamp")
            is_float &= context.types.of(node).kind == "Float"  # these have always converted
            if how and not is_float and _widens(context, context.types.of(node), how.wanted):
                yield _change("converts an Int to a Float here", node)
            elif how and how.action is Action.CHECK and _is_unchecked_input(context, body, node):
                yield _change(f"fails here unless `{node.span.text}` is {how.wanted}", node)


def _is_unchecked_input(context: CheckContext, body: Body, node: n.Node) -> bool:
    is_parameter = isinstance(node, n.Name) and node.name in body.params and not body.is_test
    is_checked = id(node) in context.types.facts.conversions
    return is_parameter and context.types.of(node).dynamic and not is_checked


def _widens(context: CheckContext, given: Type, wanted: Type) -> bool:
    if given.fields is not None:
        fields = context.types.declarations.fields(wanted) or {}
        return any(
            _widens(context, one, fields.get(name, wanted.element))
            for name, one in given.fields.items()
        )
    if given.item is not None:
        return _widens(context, given.item, wanted.element)
    return wanted.kind == "Float" and (given.kind == "Int" or given.may_be_int)


def _change(what: str, node: n.Node) -> Diagnostic:
    return quiet(trap("A439", f"edition 2028 {what}", node, _REVIEW))


def _declarations(context: CheckContext) -> Iterator[Diagnostic]:
    program = context.program
    later = replace(program, edition=LATEST, analyses={})
    formatted = formatted_types(later)
    reads = context.effects.in_bodies(context.bodies, Effect.READ_SLOT)
    # The `for` of a rule, which names only the slot, has Int keys in every edition.
    reads = [one for one in reads if not (one.slot and one.node.span.text == one.slot[1].name)]
    listed = {r.slot[1].type.span for r in reads if r.slot and r.name in ("keys", "values", "list")}
    unlisted = {slot.type.span for found in program.slots.values() for _, slot in found} - listed
    for node in (
        node
        for module in program.modules
        for node in context.nodes(module)
        if type(node) in (n.TypeRef, n.VariantDecl)
    ):
        if isinstance(node, n.VariantDecl) and node.shape != "unit":
            yield _change(f'writes this variant in JSON as {{"{node.name}": …}}', node)
        elif isinstance(node, n.TypeRef) and node.name in formatted:
            yield _change(f"accepts only a valid {node.name} here, and normalizes it", node)
        elif (
            isinstance(node, n.TypeRef) and has_int_keys(later, node) and node.span not in unlisted
        ):
            key = node.args[0].span
            message = "the keys of this Map are Strings, which sort as 1, 10, 2"
            fix = "declare them as String, or use edition 2028, which has Int keys"
            found = trap("A439", message, node, fix, Edit(key.start, key.end, "String"))
            yield found if node.span in listed else quiet(found)


def _stored_strings(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    types = context.types
    reads = context.effects.in_bodies(context.bodies, Effect.READ_SLOT)
    parsed = {id(one.slot[1]) for one in reads if one.slot and one.name == "get"}
    for one in context.effects.own(body, Effect.WRITE_SLOT):
        if one.slot and id(one.slot[1]) in parsed and one.name == "set" and len(one.args) == 2:
            value, wanted = one.args[1], types.declarations.type(one.slot[1].type).element
            may_be_string = any(kind.kind in ("Any", "String") for kind in types.of(value).options)
            if wanted.dynamic and may_be_string and not isinstance(value, n.Str):
                yield _change("reads this value back unchanged, even if it is JSON text", value)


def _propagations(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Field | n.Method) and is_optional_access(node):
            span = node.target.span
            edits = insert(span.start, "("), insert(span.end, ")")
            # After a name, even on the previous line, a parenthesis would start a call.
            before = span.source.text[: span.start].split()[-1]
            is_safe = not before[-1].isalnum() or before in ("return", "if", "in", "match")
            message = "this `?` propagates an error, and `?.` skips `()` in edition 2028"
            safe_edits = edits if is_safe else ()
            yield quiet(trap("A439", message, node, "write `(x?).name`", *safe_edits))
        elif isinstance(node, n.Propagate) and not body.is_test:
            fields = context.types.of(node.value).fields or {}
            if fields.keys() == {"value", "error"}:
                yield _change("fails the call if no caller handles this error", node)


def _lenient_json(use: BuiltinUse) -> Iterator[Diagnostic]:
    text, given = use.string(0), use.args[0]
    if text is not None and _is_json(text):
        return
    message = "`from_json` returns invalid JSON unchanged, instead of failing"
    fix = f'pass a type, as in `from_json(text, Any)`, or "{LENIENT}" to keep this'
    found = trap("A439", message, use.node, fix, use.with_argument(LENIENT))
    is_input = isinstance(given, n.Name) and given.name in use.body.params
    yield found if text is not None or (is_input and use.type(0).kind == "String") else quiet(found)


def _is_json(text: str) -> bool:
    from somart.core.errors import SomaError  # `check` starts faster without the runtime
    from somart.core.values.json_codec import from_json

    try:
        return bool(from_json(text) != text)
    except SomaError:  # a number that is too long fails in every edition
        return True


def _may_have_unit(use: BuiltinUse) -> bool:
    rows = use.type(int(use.name == "write_csv")).element.options
    known = [use.context.types.declarations.fields(row) for row in rows]
    return any(
        fields is None or any(f.absence or f.kind in ("Any", "Unit") for f in fields.values())
        for fields in known
    )


def _json_result(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    handler = body.handler
    if handler and handler.routes and handler.returns and handler.returns.name == "String":
        returned = (one.value for one in context.nodes(body.root) if isinstance(one, n.Return))
        if any(context.types.of(one).name == JSON_STRING.name for one in (body.root, *returned)):
            yield _change('sends this String as {"result": …} even if it is JSON', handler.returns)
