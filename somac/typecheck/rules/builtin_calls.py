"""The result types of the builtins. Those with generic results have a rule of their own."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.limits import LOOP_PASSES
from ...frontend.base.spelling import misspelt
from ...frontend.catalogue.builtins import (
    BACKFILL_SLOT,
    BUILTINS,
    HIGHER_ORDER,
    RESPONSE_BUILDERS,
    ROUND_PLACES,
    SETTING,
    TEXT_SEARCH,
    Builtin,
    Items,
)
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.expansion.wire_notes import FILE
from ...resolve.annotations.routes import ERROR_HANDLER
from ...resolve.annotations.wire_options import is_file
from ...resolve.code.call_syntax import calls, listed_keys, literal_string
from .. import model as t
from ..context import BodyContext
from ..conversions import action_for, is_widened
from ..declarations import conversion
from ..findings import ERASING_SPREAD, UNORDERED
from ..model import Absence, Type
from . import forms, members, operators
from .builtin_arguments import check_arguments
from .doubles import DOUBLES, double_call
from .field_names import note_field_name
from .literal_arguments import check_literals
from .orders import AGGREGATES, DIRECTIONS, KEYED, is_ordered, key_count, sort_keys, typed_fields
from .patches import merged_fields
from .record_equality import compare_records, complete_items
from .record_sizes import DATE_PARTS, TRANSITION_FIELDS, check_counted_fields
from .unset_variables import check_formatted

_FORMATS = {name: builtin.format for name, builtin in BUILTINS.items() if builtin.format}

_RESULTS: dict[str, Type] = {
    **{kind.kind: kind for kind in (t.INT, t.FLOAT, t.DECIMAL, t.STRING, t.BOOL, t.LIST, t.MAP)},
    "Unit": t.UNIT,
}
_SPREAD_COUNTS = {n.MAP_LITERAL: 0, n.MAP_UPDATE: 1, "without": 1, n.MAP_MERGE: 2}
"""For each builtin that builds a Map, how many leading arguments supply their entries."""
_STRINGS = t.list_of(t.STRING)
_FIXED = {
    **dict.fromkeys(RESPONSE_BUILDERS, t.RESPONSE),
    "env": t.STRING.optional(Absence.UNCHECKED),
    **dict.fromkeys(("to_json", "base64_decode"), t.JSON_STRING),
    "split": _STRINGS._replace(filled=True),
    **dict.fromkeys(("valid_transitions", "regex_split", "regex_find_all"), _STRINGS),
    "range": t.list_of(t.INT),
    "bytes": t.BYTES,
    **dict.fromkeys(("http_request", "send_request"), t.REPLY),
    "date_parts": t.shape(dict.fromkeys(DATE_PARTS, t.INT)),
    "decimal": t.DECIMAL,
    "transition": t.shape(dict.fromkeys(TRANSITION_FIELDS, t.STRING)),
}


class Call(NamedTuple):
    """A call of a builtin whose arguments have been typed, except for a lambda that it applies."""

    context: BodyContext
    node: n.Node
    name: str
    args: tuple[n.Expr, ...]
    key_types: Mapping[int, Type] = (
        frozendict()
    )  # the results of the lambdas that are keys, by position

    def type(self, at: int) -> Type:
        """Return the type of an argument without `()`, or `Any` if it is omitted."""
        return self.context.type(self.args[at]).present if at < len(self.args) else t.ANY

    @property
    def items(self) -> Type:
        """The type of the List that is the first argument."""
        return (
            self.type(0)._replace(filled=False, parts=(), key_of=None)
            if self.type(0).kind == "List"
            else t.LIST
        )

    @property
    def item(self) -> Type:
        item = self.items.element
        return t.ANY if item.dynamic else item

    def column(self, at: int = 1) -> Type:
        """Return the type of the items' field that an argument names, and check the name."""
        if at >= len(self.args):
            return t.ANY
        if (name := literal_string(self.args[at])) is not None:
            return self.named_column(name, self.args[at])
        note_field_name(self.context, self.name, self.args[at], self.args[0])
        return self.key_types.get(at, t.ANY)

    def named_column(self, name: str, node: n.Node) -> Type:
        if any(x.kind in t.SCALARS and x.declared and not x.name for x in self.item.options):
            message = f"`{self.name}` takes a List of records, got {self.items}"
            return self.context.reject(node, message, "use a List of records, or a lambda")
        return self.context.field(self.item.present, name, node)


def builtin_call(
    context: BodyContext, node: n.Node, builtin: Builtin, args: tuple[n.Expr, ...]
) -> Type:
    """Type the arguments of a builtin, check them and return the result type."""
    key_types: dict[int, Type] = {}
    call = Call(context, node, builtin.name, args, key_types)
    applies = builtin.name in HIGHER_ORDER and len(args) > 1 and isinstance(args[-1], n.Lambda)
    applies = applies and len(args) == (3 if builtin.name == "reduce" else 2)
    for at, argument in enumerate(args[:-1] if applies else args):
        if builtin.name in KEYED and isinstance(argument, n.Lambda) and argument is not args[0]:
            key = context.apply(argument, call.item, False)[0]
            if builtin.name in (*AGGREGATES, TEXT_SEARCH):
                key_types[at] = key
            else:
                _check_order(call, key, argument.body)
        else:
            context.infer(argument)
        if builtin.name in ("to_string", "concat"):
            check_formatted(context, argument)
    if builtin.name in HIGHER_ORDER and len(args) > 1 and not applies:
        applies = call.type(-1).kind == "Lambda"
    fits = check_arguments(context, builtin, args, applies)
    if applies:
        return _higher_order(call)
    if not fits:
        return t.ANY
    check_literals(context, builtin.name, args)
    rule = _same_kind if builtin is ROUND_PLACES else _RULES.get(builtin.name)
    found = (
        rule(call) if rule else _FIXED.get(call.name) or _RESULTS.get(builtin.result or "", t.ANY)
    )
    if found.is_response:
        context.signatures.responding.add(id(context.body.root))
    if call.name in _SPREAD_COUNTS and found.kind == "Map":
        return found._replace(has_data_keys=found.element.dynamic and _has_data_keys(call))
    return found


# --- lambdas -------------------------------------------------------------------------------------


def _higher_order(call: Call) -> Type:
    if call.name == "reduce":
        return _reduce(call)
    result, passed = _applied(call, call.item)
    if call.name == "map":
        mapped = t.list_of(t.ANY if result.dynamic else result)
        declared = mapped.declared or call.items.declared
        return mapped._replace(filled=call.type(0).filled, declared=declared)
    if call.name == "filter":
        return t.list_of(passed)._replace(declared=call.items.declared)
    if call.name == "find":
        return members.looked_up(passed)
    return t.INT if call.name == "count" else t.BOOL


def _applied(call: Call, argument: Type) -> tuple[Type, Type]:
    """Return the result type of the last argument, and the type of the values that pass it."""
    context, function, tests = call.context, call.args[-1], call.name not in ("map", "reduce")
    if not isinstance(function, n.Lambda):
        return context.call_lambda(context.type(function), argument, tests), argument
    return context.apply(function, argument, tests)


def _reduce(call: Call) -> Type:
    """Type `reduce`, again while the result widens the accumulator."""
    context = call.context
    total = context.type(call.args[1])
    is_nested = any(call.name == "reduce" for call in calls(walk(call.args[-1])))
    passes = 1 if is_nested else LOOP_PASSES  # the passes of nested calls would multiply
    for _ in range(passes):
        result, _passed = _applied(call, t.shape({"acc": total, "val": call.item}))
        before, total = total, t.join(total, result)
        if total == before:
            return total
    _applied(call, t.shape({"acc": t.ANY, "val": call.item}))
    return t.ANY


# --- Maps ----------------------------------------------------------------------------------------


def _entries(call: Call, first: int) -> dict[str, Type] | None:
    """Return the types of alternating keys and values, or None if a key is computed."""
    found = {}
    for key, value in zip(call.args[first::2], call.args[first + 1 :: 2], strict=False):
        name = literal_string(key)
        if name is None:
            return None
        found[name] = call.context.type(value)._replace(origin=value.span)
    return found


def _has_data_keys(call: Call) -> bool:
    """Return whether only a computed key can give the new Map an entry such as "keys"."""
    count = _SPREAD_COUNTS[call.name]
    names = set() if call.name == "without" else set(map(literal_string, call.args[count::2]))
    for position in range(count):
        for spread in call.type(position).options:
            if spread.kind == "Shape" and not spread.name:
                names.update(spread.fields or ())
            elif spread.has_data_keys:
                continue
            elif spread.kind != "Map" or members.may_have_any_field(spread):
                return False
    return names.isdisjoint(HIDDEN_FIELDS)


def _map_literal(call: Call) -> Type:
    fields = _entries(call, 0)
    return t.MAP if fields is None else t.shape(fields, call.node.site)


def _update(call: Call) -> Type:
    added = _entries(call, 1)
    base = call.type(0)
    if base.kind == "Map" and not base.element.dynamic:
        values = map(call.context.type, call.args[2::2])
        if base.key:
            for key in call.args[1::2]:
                _check_int_key(call.context, key)
        fits = all(_is_proved_key(call.context, key, base.key_ref) for key in call.args[1::2])
        updated = t.map_of(t.join_all([base.element, *values]))
        return updated._replace(key=base.key, key_ref=base.key_ref if fits else None)
    known = call.context.declarations.fields(base.options[0])
    if added is None or known is None:
        return t.MAP
    for key, name in zip(call.args[1::2], added, strict=False):
        near = misspelt(name, known) if base.options[0].name and name not in known else None
        if near is not None and not _are_distinct_fields(call, name, near):
            call.context.unknown_field(base, name, near, key)
            return base
    return t.join_all(_updated(call, one, added) for one in base.options)


def _check_int_key(context: BodyContext, key: n.Expr) -> None:
    """Check a new key of a `Map<Int, V>`, which a literal writes in quotes: `"7"` or `"{id}"`."""
    if re.fullmatch(r"0|-?[1-9][0-9]*", literal_string(key) or ""):
        return
    context.expect(_key_value(context, key), context.declarations.type(n.TypeRef("Int")), "key")


def _is_proved_key(context: BodyContext, key: n.Expr, wanted: n.TypeRef | None) -> bool:
    """Return whether a new key has the Map's format or enum, so that no check needs to follow."""
    if wanted is None or wanted.constraints:
        return False
    key_type = context.type(_key_value(context, key))
    has_wanted_type = key_type.kind in ("String", "Variant") and key_type.name == wanted.name
    return has_wanted_type and not key_type.absence


def _key_value(context: BodyContext, key: n.Expr) -> n.Expr:
    """Return the `id` of the key `"{id}"`, and any other key as it is."""
    match context.scopes.parts(key) if isinstance(key, n.Str) else ():
        case [n.Hole(expr=value)] if value is not None:
            return value
    return key


def _are_distinct_fields(call: Call, name: str, near: str) -> bool:
    """Return whether similar names are no typo: `tag` and `tags`, or two fields of one record."""
    records = call.context.declarations.program.records.values()
    declared = ({field.name for field in record.fields} for record in records)
    return near in name or name in near or any({name, near} <= names for names in declared)


def _updated(call: Call, base: Type, added: Mapping[str, Type]) -> Type:
    """Return the type of `base` with the fields in `added`, of which some may be absent."""
    declarations = call.context.declarations
    known = declarations.fields(base)
    if known is None:
        return t.MAP
    fields, is_same = dict(known), base.kind == "Record"
    for name, value in added.items():
        old = known.get(name)
        if old is None:
            fields[name], is_same = value, False
            continue
        is_narrower = old.when_read.absence and not value.omissible
        unconstrained = old._replace(ref=old.ref and replace(old.ref, constraints=()))
        changes = declarations.misfit(value, old) or action_for(declarations, value, unconstrained)
        is_same = is_same and not (is_narrower or changes)
        if value.omissible:
            fields[name] = t.join(old, value)._replace(omissible=old.omissible)
        elif value.kind == "Int" and is_widened(old) and base.name:
            fields[name] = old._replace(inexact=True, absence=value.absence, omissible=False)
        else:
            fields[name] = value
        fields[name] = fields[name]._replace(owner=old.owner or value.owner)
    return base if is_same else t.shape(fields, base.origin, base.name)


def _without(call: Call) -> Type:
    keys = listed_keys(call.args[1:])
    base, names = call.type(0), [literal_string(key) for key in keys]
    known = call.context.declarations.fields(base)
    if known is None or None in names:
        return base if base.kind == "Map" else t.MAP
    for name, key in zip(names, keys, strict=True):
        call.context.field(base, name or "", key)
    stable = {name: field for name, field in known.items() if name not in names}
    return t.shape(stable, call.node.site, base.name)


def _merge(call: Call) -> Type:
    context, base, update = call.context, call.type(0), call.type(1)
    _check_erasure(call)
    merged = merged_fields(context, base, call.args[1])
    if base.kind == update.kind == "Map":
        return t.join(base, update)
    added = context.declarations.fields(update)
    if added is None:
        return t.MAP
    return t.join_all(_updated(call, one, {**added, **merged}) for one in base.options)


def _keeps_other_fields(call: n.Call) -> bool:
    return isinstance(call, n.Update) or call.name == "without"


def _check_erasure(call: Call) -> None:
    """Report input that is spread over a record although its omitted fields have been filled in."""
    context, update = call.context, call.type(1)
    record = context.resolution.program.records.get(update.name)
    params = context.body.handler.params if context.body.handler else ()
    if record is None or record.partial or all(p.type.name != update.name for p in params):
        return
    routes = context.body.handler.routes if context.body.handler else ()
    if [one.method for one in routes] == ["PUT"] and not all(
        f.may_be_missing for f in record.fields
    ):
        return  # a PUT of a whole record is meant to replace it
    source = call.args[1]
    while isinstance(source, n.Call) and source.args and _keeps_other_fields(source):
        source = source.args[0]
    given = context.declarations.fields(update) or {}
    bases = [context.declarations.fields(one) for one in call.type(0).options]
    erased = [
        field.name
        for field in record.fields
        if field.may_be_missing and field.name in given and given[field.name].origin is None
        if any(base is None or field.name in base for base in bases)
    ]
    if erased and isinstance(source, n.Name):
        names = ", ".join(erased)
        message = f"this spread of '{update.name}' overwrites fields that a caller omits: {names}"
        fix = f"declare `{source.name}: Patch<{update.name}>`, in which omitted fields stay absent"
        context.trap(ERASING_SPREAD, source, update, message, fix)


# --- Lists ---------------------------------------------------------------------------------------


def list_literal(items: Iterable[Type]) -> Type:
    """Return the type of a List of these items. One of mixed types is used like a tuple."""
    item = t.join_all(items)
    mixed = item.members and any(member.kind not in t.MAPS for member in item.members)
    found = t.list_of(t.ANY if mixed else item)
    return found if item is t.NEVER else found._replace(filled=True)


def _push(call: Call) -> Type:
    added = map(call.context.type, call.args[1:])
    return t.list_of(t.join_all([call.items.element, *added]))._replace(filled=True)


def _flatten(call: Call) -> Type:
    if call.item.kind != "List" or call.item.absence:
        return t.LIST
    return call.item.present._replace(filled=False, parts=())


def _sort_by(call: Call) -> Type:
    context = call.context
    if not call.args:
        return call.items
    for by, direction in sort_keys(context.declarations, call.args, context.type):
        if (name := literal_string(by)) is not None:
            _check_order(call, call.named_column(name, by), by)
        note_field_name(context, call.name, by, call.args[0])
        word = literal_string(direction) if direction else None
        if direction and word is not None and word.lower() not in DIRECTIONS:
            message = f"'{word}' is neither a direction nor a known field"
            context.reject(direction, message, 'write "asc" or "desc" after each key')
    return call.items


def _text_search(call: Call) -> Type:
    for at, field in enumerate(call.args[2:], 2):
        if "." in (name := literal_string(field) or ""):
            message = f"'{name}' is not the name of a field"
            call.context.reject(field, message, f"search a nested field with `r => r.{name}`")
        elif not _has_text(searched := call.column(at)):
            message = f"`{call.name}` cannot search a value of type {searched}"
            fix = 'search Strings, Ints or Lists of them, or convert it, as in `r => "{r.price}"`'
            call.context.reject(field, message, fix)
    return call.items


def _has_text(value: Type) -> bool:
    if value.kind == "List":
        return _has_text(value.element)
    if value.members:
        return all(map(_has_text, value.members))
    return value.dynamic or value.kind in ("String", "Int", "Unit", "Never", "Variable")


def _extreme(call: Call) -> Type:
    """Type `min_by` and `max_by`, which skip the rows whose key is `()`."""
    key = call.column()
    for by in call.args[1:2]:
        _check_order(call, key, by)
        key = call.context.type(by.body) if isinstance(by, n.Lambda) else key
    return call.item.optional() if key.absence else _end_item(call)


def _group_by(call: Call) -> Type:
    key = call.column()
    is_int = key.kind == "Int" and not key.absence
    groups = t.map_of(call.items._replace(filled=True))._replace(key=t.INT if is_int else None)
    variants = call.context.declarations.program.sums.get(key.name, {})
    if any(variant.wire is not None for variant in variants.values()):
        call.context.enum_groups.append((groups, key.name))
    return groups


def _total(call: Call) -> Type:
    column = call.column().present
    if column.kind in t.NUMBERS:
        if call.name == "sum_by":  # of no rows, it is the Int 0
            return column._replace(inexact=column.kind != "Int", key_of=None)
        mean = column if column.kind == "Decimal" else t.FLOAT._replace(inexact=True, quotient=True)
        return mean.optional()
    if column.declared and column.kind != "String":  # numeric Strings are read as numbers
        message = f"`{call.name}` takes a numeric field, got {column}"
        call.context.reject(call.args[1], message, "use a numeric field")
    return t.ANY


def _select(call: Call) -> Type:
    names = [literal_string(key) for key in call.args[1:]]
    fields = {name or "": call.column(at) for at, name in enumerate(names, 1)}
    if None in names or call.context.declarations.fields(call.item) is None:
        return t.LIST
    return t.list_of(t.shape(fields, call.node.site, call.item.name))


def _agg(call: Call) -> Type:
    """Type `agg`. Its rows have known fields if its keys have declared types."""
    end = 1 + key_count(call.args[1:], call.context.type)
    names = [literal_string(one) or "" for one in call.args[end:]]
    typed = typed_fields(call.context.declarations, call.item)
    keys = [_group_fields(call, at, typed) for at in range(1, end)]
    fields: dict[str, Type] = {}
    for key, node in zip(keys, call.args[1:], strict=False):
        for name in key.keys() & fields:
            fix = "name the keys in one record, as in `r => { year: …, month: … }`"
            call.context.reject(node, f"`agg` has two keys named '{name}'", fix)
        fields |= key
    fields["count"] = t.INT
    for name, measure in zip(names, call.args[end:], strict=True):
        note_field_name(call.context, call.name, measure, call.args[0], is_measure=True)
        column, _, function = name.partition(":")
        if function and function != "count":
            call.named_column(column, measure)
        if function:
            fields[f"{column}_{function}"] = _measured(function, typed.get(column, t.ANY))
    is_total = all(isinstance(x, n.Lambda) and x.body == n.MapLit(()) for x in call.args[1:end])
    is_known = all(names) and (all(keys) or is_total)
    return t.list_of(t.shape(fields, call.node.site)) if is_known else t.LIST


def _group_fields(call: Call, at: int, typed: Mapping[str, Type]) -> dict[str, Type]:
    """Return the fields that a key of `agg` gives to its rows, or none if they are unknown."""
    key = call.column(at)
    if at not in call.key_types:
        name = literal_string(call.args[at]) if at < len(call.args) else None
        return {name: typed[name]} if name and name in typed else {}
    if key.kind in t.MAPS:
        return {} if key.absence else dict(call.context.declarations.fields(key) or {})
    return {} if key.dynamic or key.members else {"key": key}


def _measured(function: str, column: Type) -> Type:
    if function == "sum" and column.kind in t.NUMBERS:  # of no values, it is the Int 0
        return Type(column.kind, declared=True, inexact=column.kind != "Int")
    if function in ("count", "distinct"):
        return t.INT
    return column if function in ("min", "max") else t.ANY


def _contains(call: Call) -> Type:
    if len(call.args) > 1 and call.type(0).kind in ("List", "String"):
        wanted = call.item if call.type(0).kind == "List" else t.STRING
        if not wanted.members:
            operators.compare(call.context, call.args[1], wanted, call.type(1))
        compare_records(call.context, call.args[0], call.args[1], wanted)
    return t.BOOL if call.name == "contains" else t.INT


def _sort(call: Call) -> Type:
    if call.item.kind in t.MAPS and call.item.declared:
        message = f"`sort` takes numbers or Strings, got {call.items}"
        call.context.reject(call.args[0], message, 'write `sort_by("field")`')
    _check_order(call, call.item, call.args[0])
    return call.items


def _decoded(call: Call) -> Type:
    """Type `from_csv(text, Row)` and `from_json(text, T)`."""
    named = next((arg.type for arg in call.args if isinstance(arg, n.Str) and arg.type), None)
    found = call.context.declarations.type(named)
    is_list = call.name == "from_csv" or (call.name == "read_csv" and named is not None)
    return t.list_of(found)._replace(declared=True) if is_list else found


def _csv_report(call: Call) -> Type:
    errors = t.list_of(t.STRING)
    row = t.shape({"row": t.INT, "value": _decoded(call).optional(), "errors": errors})
    outcome = {"rows": t.list_of(row), "encoding": t.STRING, "error": t.STRING.optional()}
    encodings = t.list_of(t.shape({"name": t.STRING, "word": t.STRING}))
    choices = {"encodings": encodings, "sheets": t.list_of(t.STRING)}
    return t.shape(outcome | choices | {"skipped": t.list_of(t.INT)})


def _backfill_slot(call: Call) -> Type:
    context = call.context
    slot, operation = map(literal_string, call.args[:2])
    key, row = (context.declarations.type(x.type) for x in call.args[2:4] if isinstance(x, n.Str))
    for given in call.args[4:5]:
        wanted = key.optional() if operation != "set" and context.type(given).absence else key
        context.expect(given, wanted, f"key of slot '{slot}'", converts=False)
    if operation == "set":
        context.expect(call.args[5], row, f"slot '{slot}'", converts=False)
        return t.UNIT
    if operation in ("keys", "values"):
        return t.list_of(key if operation == "keys" else row)._replace(declared=True)
    if operation == "len":
        return t.INT
    return row.optional() if operation == "get" else t.BOOL


def _setting(call: Call) -> Type:
    declared = _decoded(call)
    for value in call.args[2:]:
        call.context.expect(
            value, declared, f"setting '{literal_string(call.args[0])}'", converts=False
        )
    return t.UNIT if call.args[2:] else declared


def _check_order(call: Call, key: Type, node: n.Node) -> None:
    """Report a sort key that has no order."""
    is_missing = call.name == "sort" and key.absence
    if is_missing or not is_ordered(key):
        message = f"`{call.name}` cannot order values of type {key}"
        fix = "sort by a number, a String, a variant or a tuple of those, as in `r => r.owner.name`"
        call.context.trap(UNORDERED, node, key, message, fix)


def _sum(call: Call) -> Type:
    if call.item.dynamic:
        return t.ANY
    if call.item.kind not in t.NUMBERS or call.item.absence:
        message = f"`sum` takes a List of numbers, got {call.items}"
        return call.context.reject(call.args[0], message, "use `map` to get a number for each item")
    return t.join(t.INT, call.item)


def _distinct(call: Call) -> Type:
    if not call.args[1:]:
        for items in call.args:
            complete_items(call.context, items, call.item)
        return call.items
    column = call.column()
    return t.list_of(column)


def _join_rows(call: Call) -> Type:
    """Type a join, whose rows have the fields of the left row, and the others of the right one."""
    for key in call.args[2:3]:
        note_field_name(call.context, call.name, key, *call.args[:2])
    rows = call.item, call.type(1).element
    left, right = (_own_fields(call.context, row) for row in rows)
    if left is None or right is None or len(call.args) < 3:
        return t.LIST
    for name, field in right.items():
        added = field._replace(omissible=True) if call.name == "left_join" else field
        if name not in left:
            left[name] = added
        elif left[name].omissible:
            left[name] = t.join(left[name], added)._replace(omissible=True, owner=left[name].owner)
    return t.list_of(t.shape(left, call.node.site))


def _own_fields(context: BodyContext, row: Type) -> dict[str, Type] | None:
    """Return the fields of a record, which keep their wire names in another one."""
    fields = None if row.absence else context.declarations.fields(row)
    if fields is None:
        return None
    return {name: field._replace(owner=field.owner or row.name) for name, field in fields.items()}


def _length(call: Call) -> Type:
    check_counted_fields(call.context, call.node, call.args[0])
    return t.INT


def _end_item(call: Call) -> Type:
    return members.end_item(call.context, call.args[0], call.type(0)) if call.args else t.ANY


def _first_items(call: Call) -> Type:
    """Type `take`, which returns `()` for a dynamic `()`."""
    return _same_kind(call) if call.type(0).dynamic else call.items


def _same_kind(call: Call) -> Type:
    return t.join_all(
        one._replace(filled=False, key_of=None, parts=(), name="" if one.format else one.name)
        for one in call.type(0).options
    )


# --- scalars -------------------------------------------------------------------------------------


def _converted(call: Call) -> Type:
    result = t.INT if call.name == "to_int" else t.FLOAT
    given = call.context.type(call.args[0])
    if given.kind in t.NUMBERS:
        return result.optional(given.absence)
    checked = given.kind == "String" and given.declared
    return result.optional(Absence.CHECKED if checked else Absence.UNCHECKED)


def _extreme_item(call: Call) -> Type:
    """Type `min(items)` and `max(items)`, which skip the items that are `()`."""
    item = call.item
    if not (item.dynamic or item.is_time or item.kind in t.NUMBERS):
        message = f"`{call.name}` takes a List of numbers or times, got {call.items}"
        fix = f"use `{call.name}_by` for records, or `sort` with `first` or `last`"
        return call.context.reject(call.args[0], message, fix)
    return _end_item(call)


def _widest(call: Call) -> Type:
    if call.name in ("min", "max") and len(call.args) == 1:
        return _extreme_item(call)
    if call.name in ("min", "max") and len(call.args) == 2 and call.type(0).is_time:
        wanted = call.context.declarations.type(n.TypeRef(call.type(0).format))
        call.context.expect(call.args[1], wanted, f"argument 2 of `{call.name}`")
        return wanted
    found = t.join_all(call.type(at) for at in range(len(call.args)))
    if found.members:
        message = f"`{call.name}` cannot mix Decimal and Float"
        return call.context.reject(call.node, message, conversion(t.FLOAT, t.DECIMAL))
    return found._replace(key_of=None) if found.kind in t.NUMBERS else t.ANY


def _response(call: Call) -> Type:
    """Type `response`. The body of a successful one in JSON is the route's result."""
    status = call.args[0] if len(call.args) > 1 else None
    headers = [(literal_string(name) or "content-type").lower() for name in call.args[2::2]]
    if isinstance(status, n.Int) and 200 <= status.value < 204 and "content-type" not in headers:
        return t.response_of(call.context.type(call.args[1]))
    handler = call.context.body.handler
    if (
        status
        and handler
        and handler.response
        and (
            getattr(status, "value", 0) not in range(204, 600)
            or ERROR_HANDLER in handler.annotations
        )
    ):
        return t.response_of(call.context.type(call.args[1]))
    return t.RESPONSE


def _file_info(call: Call) -> Type:
    info = t.shape({"name": t.STRING, "content_type": t.STRING, "size": t.INT})
    file = call.context.type(call.args[0]) if call.args else t.ANY
    if file.kind == "Unit":
        return file
    return info._replace(absence=file.absence, cause=file.cause) if not file.dynamic else t.ANY


def _join_files(call: Call) -> Type:
    declarations, file = call.context.declarations, n.TypeRef(FILE)
    if is_file(declarations.program, file):
        return declarations.type(file)
    return t.shape({"name": t.STRING, "content_type": t.STRING, "content": t.BYTES})


def _call_key(call: Call) -> Type:
    return t.STRING if call.context.signatures.is_job(call.context.body) else _FIXED["env"]


def _shifted(call: Call) -> Type:
    time = call.type(0)
    return (
        t.ANY
        if time.dynamic
        else call.context.declarations.formatted("DateTime" if time.kind == "Int" else time.format)
    )


def _joined(call: Call) -> Type:
    """Type `join`, which also joins rows, and gives markup if an item is markup."""
    if (rows := _join_rows(call)) is not t.LIST:
        return rows
    return t.STRING if call.item.kind in t.SCALARS and len(call.args) < 3 else t.ANY


_RULES: dict[str, Callable[[Call], Type]] = {
    # Later entries refine this for the builtins that also check a key, or accept a String.
    **{name: lambda call: call.items for name, row in BUILTINS.items() if row.items is Items.SOME},
    **dict.fromkeys(DOUBLES, lambda call: double_call(call.context, call.name, call.args)),
    n.MAP_LITERAL: _map_literal,
    n.MAP_UPDATE: _update,
    "without": _without,
    n.MAP_MERGE: _merge,
    "push": _push,
    "flatten": _flatten,
    "sort": _sort,
    "select": _select,
    "agg": _agg,
    "join": _joined,
    "len": _length,
    **dict.fromkeys(("inner_join", "left_join"), _join_rows),
    "enumerate": lambda call: t.list_of(t.shape({"index": t.INT, "value": call.item})),
    "zip": lambda call: t.list_of(t.shape({"left": call.item, "right": call.type(1).element})),
    "distinct": _distinct,
    "sort_by": _sort_by,
    TEXT_SEARCH: _text_search,
    "group_by": _group_by,
    "random": lambda call: t.INT if call.args else t.FLOAT,
    "shuffle": lambda call: call.items._replace(filled=call.type(0).filled),
    "sum": _sum,
    "response": _response,
    "new_form": lambda call: forms.new_form(call.context, call.args),
    "bind_form": lambda call: forms.bind_form(call.context, call.args),
    "error_code": lambda call: forms.error_code(call.context, call.args),
    "with_error": lambda call: forms.with_error(call.context, call.args),
    "localize_field": lambda call: forms.localize_field(call.context, call.args),
    "hidden_fields": lambda call: forms.hidden_fields(call.context, call.args),
    "file_info": _file_info,
    "join_files": _join_files,
    "call_key": _call_key,
    SETTING.name: _setting,
    BACKFILL_SLOT.name: _backfill_slot,
    "to_uuid": lambda call: call.context.declarations.formatted("UUID").optional(),
    **dict.fromkeys(
        _FORMATS, lambda call: call.context.declarations.formatted(_FORMATS[call.name])
    ),
    **dict.fromkeys(("add_days", "add_months"), _shifted),
    **dict.fromkeys(("from_csv", "read_csv", "from_json"), _decoded),
    "csv_report": _csv_report,
    "concat": lambda call: t.STRING if call.type(0).kind == "String" else t.ANY,
    "take": _first_items,
    **dict.fromkeys(("first", "last"), _end_item),
    **dict.fromkeys(("min_by", "max_by"), _extreme),
    **dict.fromkeys(("slice", "reverse"), _same_kind),
    **dict.fromkeys(("sum_by", "avg_by"), _total),
    **dict.fromkeys(("contains", "index_of"), _contains),
    **dict.fromkeys(("to_int", "to_float"), _converted),
    **dict.fromkeys(("abs", "min", "max", "clamp"), _widest),
}
