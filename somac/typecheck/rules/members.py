"""The typing rules of `x.name`, `x.name(…)` and `x[key]`, on values and on slots."""

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS, HISTORY, OPERATIONS, SIZE_FIELDS
from ...frontend.declarations.foreign_keys import cascades_from
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.syntax.printer import type_text
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import is_about_changes
from ...resolve.code.call_syntax import calls, literal_string
from .. import model as t
from ..context import BodyContext, quoted
from ..conversions import Action
from ..declarations import RECORD_MARK
from ..findings import FIELD, RECORD_TEST, Trap
from ..model import Absence, Type
from .entity_ids import convert_entity_id
from .field_names import note_looked_up_name
from .orders import KEYED
from .record_sizes import DATE_PARTS, PAIRS

POSITIONAL_INDEX = "A468"

_SLOT_RESULTS = {"len": t.INT, "has": t.BOOL, "delete": t.BOOL, "backend": t.STRING}
_FIELDS = {
    "List": ("first", "last"),
    "Bytes": ("text", "base64"),
}
_METHODS = {
    **dict.fromkeys(t.MAPS, ("get", "has", "keys", "values")),
    "List": ("get",),
    "String": ("split",),
}


def member(context: BodyContext, node: n.Field | n.Method) -> Type:
    """Return the type of a field access or a method call."""
    slot = context.resolution.slot(context.body, node.target)
    if slot is None:
        context.infer(node.target)
    args = node.args if isinstance(node, n.Method) else ()
    for argument in args:
        context.infer(argument)
    if slot is not None:
        return _slot_operation(context, node, slot[1], args)
    if args and t.is_headers(context.type(node.target)):
        is_lowercase = (literal_string(args[0]) or "").islower()
        context.convert_last(args[0], Action.LOWERCASE, not is_lowercase)
    if node.name == n.INDEX:
        return _index(context, node.target, args[0], context.present(node.target, "`[…]`"))
    if isinstance(node, n.Method) and node.name == n.ARGUMENT:
        return _lambda_argument(context, node, context.type(node.target))
    owner = context.present(node.target, f"`.{node.name}`")
    if isinstance(node, n.Field) and (own := _own_field(context, node, owner)) is not None:
        return own
    if isinstance(node, n.Field) and (computed := _property(context, node, owner)) is not None:
        return computed
    if owner.dynamic:
        return t.ANY
    if isinstance(node, n.Field) and node.name in SIZE_FIELDS:
        # Only a file has a size. The error for any other value is in `type_advice.py`.
        return t.INT
    for one in owner.members:
        if one.kind not in t.MAPS:
            if isinstance(node, n.Field):
                _other_field(context, node, one)
            else:
                _method(context, node, one)
    if any(one.kind not in t.MAPS for one in owner.members):
        return t.ANY
    if isinstance(node, n.Method):
        return _method(context, node, owner)
    if owner.options[0].kind in t.MAPS:
        return _map_field(context, node, owner)
    return _other_field(context, node, owner)


def _property(context: BodyContext, node: n.Field, owner: Type) -> Type | None:
    """Return the type of `.status` and the like on a `try` result or a response, or None."""
    if node.name in t.FAILURE_PROPERTIES and all(one.is_outcome for one in owner.options):
        if any(node.name in (one.fields or ()) for one in owner.options):
            return None
        context.facts.properties[id(node)] = "failure"
        return t.FAILURE_PROPERTIES[node.name]
    if node.name in ("status", "body", "headers") and owner.kind == "Map" and owner.is_response:
        context.facts.properties[id(node)] = "response"
        if node.name == "body" and any(map(context.declarations.layouts.of, owner.parts)):
            context.lost_types.append((node, node))
        return {"status": t.INT, "headers": t.HEADERS}.get(node.name, t.ANY)  # or an error's body
    if node.name == "headers" and owner.ref is t.REPLY.ref:
        return t.REPLY_HEADERS
    return None


def _own_field(context: BodyContext, node: n.Field, owner: Type) -> Type | None:
    """Return the type of a field that wins over the built-in property of its name, or None."""
    has_field = any(node.name in (context.declarations.fields(one) or ()) for one in owner.options)
    if node.name == RECORD_MARK and owner.kind == "Record" and not has_field:
        record_test(context, node, owner)
    if node.name not in HIDDEN_FIELDS or not (has_field or may_have_any_field(owner)):
        return None
    return context.field(owner, node.name, node) if has_field else t.ANY


def may_have_any_field(owner: Type) -> bool:
    """Return whether a value may be an undeclared record. The keys of a typed Map are only data."""
    return owner.dynamic or any(
        one.kind == "Map" and one.element.dynamic and not (one.ref and one.ref.args)
        for one in owner.options
    )


def record_test(context: BodyContext, node: n.Node, found: Type) -> None:
    """Report code that reads the name of a record's type."""
    message = f"`{quoted(node)}` reads `_type`, which records do not have"
    context.trap(RECORD_TEST, node, found, message, "tell values apart with variants and `match`")


def listed_key(context: BodyContext, target: n.Expr, owner: Type) -> Type:
    """Return the type of the keys of a Map whose entries are listed."""
    if owner.key is not None:
        context.convert(target, Action.INT_KEYS)
    return (owner.key or t.STRING)._replace(key_of=context.narrowing.container(target))


def _lambda_argument(context: BodyContext, node: n.Method, whole: Type) -> Type:
    """Return the type of one of a lambda's parameters, given its index and their number."""
    at, count = (argument.value for argument in node.args if isinstance(argument, n.Int))
    if whole.fields is not None and tuple(whole.fields) in PAIRS and count == 2:
        return list(whole.fields.values())[at]
    context.present(node.target, f"{count} names")
    if whole.kind == "List" and len(whole.parts) == count:
        return whole.parts[at]
    if whole.parts or whole.kind not in ("List", "Map", "Any", "Never"):
        message = f"cannot unpack {whole} into {count} names"
        return context.reject(node, message, _unpacking_fix(context, node))
    return whole.element if whole.kind == "List" else t.ANY


def _unpacking_fix(context: BodyContext, part: n.Method) -> str:
    """Return the fix for a second name, which other languages give an index or a second item."""
    nodes = context.resolution.nodes(context.body)
    for call in calls(nodes):
        functions = (arg for arg in call.args[1:] if isinstance(arg, n.Lambda))
        if not any(_is_in_head(part, function, function.body) for function in functions):
            continue
        items = quoted(call.args[0])
        if call.name in KEYED:
            return f"the lambda returns the key of one item: `{call.name}({items}, item => …)`"
        if call.name == "reduce":
            return f"for an index, reduce `enumerate({items})`, with `(total, pair) => …`"
        return f"for an index, write `enumerate({items}) |> {call.name}((index, item) => …)`"
    for loop in nodes:
        if isinstance(loop, n.For) and _is_in_head(part, loop, loop.iterable):
            return f"for an index, write `for (index, item) in enumerate({quoted(loop.iterable)})`"
    return "use one name"


def _is_in_head(part: n.Node, construct: n.Node, rest: n.Node) -> bool:
    return construct.span.start <= part.span.start < rest.span.start


def _map_field(context: BodyContext, node: n.Field | n.Method, owner: Type) -> Type:
    if node.name in ("keys", "values"):
        key = listed_key(context, node.target, owner)
        return t.list_of(key if node.name == "keys" else _any_value(owner))
    return context.field(owner, node.name, node, node.target)


def _any_value(owner: Type) -> Type:
    """Return the type of a Map's values. A stored record may have more fields than it declares."""
    if not owner.fields or owner.name:
        return owner.element
    value = t.join_all(owner.fields.values())
    return t.ANY if value.members else value._replace(origin=None, owner="", omissible=False)


def _other_field(context: BodyContext, node: n.Field, owner: Type) -> Type:
    known = _FIELDS.get(owner.kind, ())
    if node.name in known:
        if node.name in ("first", "last"):
            return end_item(context, node.target, owner)
        return t.STRING
    if owner.declared:
        fix, replacement = _field_fix(node, owner)
        edits: tuple[Edit, ...] = ()
        is_plain = node.span.text == f"{quoted(node.target)}.{node.name}"
        if replacement and is_plain:
            edits = (Edit(node.span.start, node.span.end, replacement),)
        message = f"'{quoted(node.target)}' has no field '{node.name}': its type is {owner}"
        context.report(FIELD, node, message, fix, edits=edits)
        context.narrowing.forget(node.target)
    return t.ANY


def _field_fix(node: n.Field, owner: Type) -> tuple[str, str]:
    """Return the fix for a field of a value that is no record, and the code if it is certain."""
    target = quoted(node.target)
    if owner.is_time and node.name == "weekday":  # other languages count from 0, or from Sunday
        return f"write `date_parts({target}).weekday`, which is 1 for Monday and 7 for Sunday", ""
    if owner.is_time and node.name in DATE_PARTS:
        return f"write `date_parts({target}).{node.name}`", f"date_parts({target}).{node.name}"
    if owner.is_time:
        return f"use a field of `date_parts({target})`: {', '.join(DATE_PARTS)}", ""
    if owner.caught and node.name == "message":
        return f"write `{target}`, which is the message", target
    if owner.caught:
        return f"`{target}` is the message; the result of `try` also has `status` and `reason`", ""
    if owner.kind == "Variant":
        return "read the fields of a variant with `match`", ""
    known = ", ".join(_FIELDS.get(owner.kind, ()))
    return f"use a record here, or one of: {known}" if known else "use a record here", ""


def _method(context: BodyContext, node: n.Method, owner: Type) -> Type:
    known = _METHODS.get(owner.options[0].kind, ())
    if node.name not in known:
        if not owner.declared:
            return t.ANY
        near = nearest(node.name, known)
        fix = f"write `.{near}(…)`" if near else f"call a function: `{node.name}(…)`"
        return context.reject(node, f"{owner} has no method '{node.name}'", fix)
    if node.name == "get" and node.args:
        found = _index(context, node.target, node.args[0], owner)
        return found.optional(Absence.UNCHECKED) if owner.kind == "List" else found
    if node.name == "has" and node.args:
        note_looked_up_name(context, node.args[0], owner)
    if node.name in ("keys", "values"):
        return _map_field(context, node, owner)
    if node.name == "split" and node.args:
        context.expect(node.args[0], t.STRING, "separator")
    return {"has": t.BOOL, "split": t.list_of(t.STRING)}.get(node.name, t.ANY)


def _index(context: BodyContext, target: n.Expr, key: n.Expr, owner: Type) -> Type:
    """Return the type of `target[key]`, where `owner` is the type of `target`."""
    if owner.kind in ("List", "String"):
        context.expect(key, t.INT, "index")
        if owner.parts and isinstance(key, n.Int):
            if -len(owner.parts) <= key.value < len(owner.parts):
                return owner.parts[key.value]
            return context.reject(key, f"{owner} has no index {key.value}", "count from 0")
        return owner.element if owner.kind == "List" else t.STRING
    if owner.kind == "Map":
        return _entry(context, target, key, owner.element)
    if owner.kind == "Bytes":
        context.expect(key, t.INT, "index")
        return t.INT
    options = owner.options
    if owner.declared and any(one.kind in (*t.NUMBERS, "Bool", "Variant") for one in options):
        return context.reject(
            target, f"cannot index a value of type {owner}", "use a List, a Map or a String"
        )
    if trap := positional_index(context, target, key, owner):
        context.add_trap(trap)
    note_looked_up_name(context, key, owner)
    name = literal_string(key)
    return t.ANY if name is None or owner.dynamic else context.field(owner, name, key)


def positional_index(context: BodyContext, target: n.Expr, key: n.Expr, owner: Type) -> Trap | None:
    """Return the finding if a number is the index of a record, such as an item of `zip`."""
    records = [list(context.declarations.fields(one) or ()) for one in owner.options]
    has_numerals = any(name.lstrip("-").isdigit() for names in records for name in names)
    if context.type(key).kind != "Int" or has_numerals or not all(records):
        return None
    names, edits = records[0], list[Edit]()
    fix = f"read a field by its name: {', '.join(names)}"
    if isinstance(key, n.Int) and tuple(names) in PAIRS and -2 <= key.value < 2:
        fix = f"write `{quoted(target)}.{names[key.value]}`"
        text, span = key.span.source.text, key.span
        if text[span.start - 1] + text[span.end] == "[]":
            edits.append(Edit(span.start - 1, span.end + 1, f".{names[key.value]}"))
    message = f"`{quoted(target)}` is a record and has no positions, so this index gives `()`"
    return Trap(POSITIONAL_INDEX, key, owner, message, fix, tuple(edits))


def looked_up(item: Type) -> Type:
    """Return the type of a search that may find nothing.

    A missing Bool is not reported here, because a condition reports it.
    """
    checked = t.is_specific(item) and item.kind != "Bool"
    found = t.ANY if item.dynamic else item
    if checked:
        return found.optional(Absence.CHECKED)
    return found.optional(Absence.UNCHECKED)._replace(cause=0 if item.kind == "Bool" else t.LOOKUP)


def end_item(context: BodyContext, items: n.Node, owner: Type) -> Type:
    """Return the type of the first or last item of a List."""
    if owner.filled or context.narrowing.is_filled(items):
        return t.ANY if owner.element.dynamic else owner.element
    return looked_up(owner.element)


def _entry(context: BodyContext, target: n.Expr, key: n.Expr, item: Type) -> Type:
    known = context.type(key).key_of
    if known is not None and known == context.narrowing.container(target):
        return item
    return looked_up(item)


def _slot_operation(
    context: BodyContext, node: n.Field | n.Method, slot: n.Slot, args: tuple[n.Expr, ...]
) -> Type:
    operation = OPERATIONS.get(node.name)
    if operation is None or len(args) < operation.arguments:
        return t.ANY
    stored = context.declarations.type(slot.type).element
    context.facts.types[id(node.target)] = t.map_of(stored)
    keyed = operation.name in ("get", "has", "delete", "set", HISTORY)
    fits = not keyed or _check_key(context, slot, args[0], operation.name == "set")
    if operation.name in ("set", "append"):
        if fits:
            value = args[operation.arguments - 1]
            context.expect(value, stored, f"slot '{slot.name}'", converts=False)
        if operation.name == "set" and not stored.absence:
            context.narrowing.establish(context.narrowing.entry(node.target, args[0]))
        return t.UNIT
    if operation.name == "get":
        return _entry(context, node.target, args[0], stored) if fits else t.ANY
    if operation.name == HISTORY:
        for limit in args[1:2]:
            context.expect(limit, t.INT, f"limit of `{slot.name}.history`", converts=False)
        for names in args[2:3]:
            label = f"machines of `{slot.name}.history`"
            context.expect(names, t.list_of(t.STRING), label, converts=False)
        return t.list_of(_change(context, stored, has_transitions=len(args) > 2))
    if operation.name == "delete":
        context.narrowing.delete(node.target, args[0])
        for one in (slot, *(key.slot for key in cascades_from(context.resolution.program, slot))):
            context.note_deletion(one.name)
    if operation.name == "keys":
        key = context.declarations.slot_key(slot)
        if is_about_changes(context.body):  # the row of a changed key may be new or deleted
            return t.list_of(key)
        return t.list_of(key._replace(key_of=context.narrowing.container(node.target)))
    if operation.name in ("values", "list"):
        return t.list_of(stored)._replace(declared=True)
    return _SLOT_RESULTS.get(operation.name, t.ANY)


def _change(context: BodyContext, row: Type, has_transitions: bool) -> Type:
    """Return the type of the items of `slot.history(key)`."""
    version = t.ANY if row.dynamic else row.optional()
    at = context.declarations.formatted("DateTime").optional()
    about = {"at": at, "author": t.STRING.optional(), "by": t.STRING, "action": t.STRING}
    if has_transitions:
        states = {"machine": t.STRING, "old": t.STRING.optional(), "new": t.STRING}
        about["transition"] = t.shape(states).optional()
    return t.shape({**about, "old": version, "new": version})


def _check_tuple_key(context: BodyContext, wanted: n.TypeRef, key: n.Expr, label: str) -> bool:
    if isinstance(key, n.ListLit) and len(key.items) == len(wanted.args):
        parts = map(context.declarations.type, wanted.args)
        return all(
            context.expect(*pair, label, converts=False)
            for pair in zip(key.items, parts, strict=True)
        )
    found = context.type(key)
    if not isinstance(key, n.ListLit):
        return context.expect(key, context.declarations.type(wanted), label, converts=False)
    if not isinstance(key, n.ListLit) and (found.dynamic or found.kind in ("List", "Union")):
        return True
    message = f"{label}: expected {type_text(wanted)}, got `{quoted(key)}`"
    context.reject(key, message, f"write a tuple of {len(wanted.args)} values")
    return False


def _check_key(context: BodyContext, slot: n.Slot, key: n.Expr, written: bool) -> bool:
    """Report a key that is a Map, or may be `()` in a write. Other keys are converted."""
    label = f"key of slot '{slot.name}'"
    found = context.present(key, label) if written else context.type(key)
    if tuple_key(slot):
        return _check_tuple_key(context, slot.type.args[0], key, label)
    wanted = context.declarations.slot_key(slot)
    if written and wanted.kind == "Int":
        convert_entity_id(context, key, "Int")
    if wanted is not t.STRING and key not in (n.Name("_id"), n.Name("_key")):  # a key as text
        wanted = wanted.optional() if context.type(key).absence else wanted
        return context.expect(key, wanted, label, converts=False)
    if found.kind not in t.MAPS or not found.declared:
        return True
    context.reject(key, f"{label}: expected a String or a number, got {found}", "use its id")
    return False
