"""Reads forms and query strings by their declared types, including names such as `a[0][b]`."""

from collections.abc import Container, Iterable

from ..base.lazy_pattern import lazy_pattern
from ..model.stored_types import StoredRecord
from ..values import Value, Variant
from .declared_types import (
    ANYTHING,
    WIRE,
    WITHIN,
    BoolType,
    FileType,
    ListType,
    MapType,
    RecordType,
    Type,
    convert_each,
    is_string,
)
from .mismatch import MAX_PROBLEMS, Problem, TypeMismatch, mismatch
from .sum_types import SumType
from .tagged_unions import TaggedUnion
from .work_budget import spend

MAX_FORM_DEPTH = 16
"""A name with more brackets is not nested, which bounds the work and the stack."""
DISCARDED = "discarded"
"""The key that marks an upload without content, since that has exceeded the route's `max_body`."""
_NESTED = lazy_pattern(rf"([^\[\]]*+)\[([^\[\]]*+)\]((?:\[[^\[\]]*+\]){{0,{MAX_FORM_DEPTH - 1}}})")
LIST_VERSION = "~[0-9a-f]{8}"
"""The pattern of what an edit page appends to a position (see `list_versions.py`)."""
_INDEX = lazy_pattern(rf"[0-9]{{1,18}}(?:{LIST_VERSION})?")
_OAUTH_FIELDS = frozenset({"grant_type", "scope", "client_id", "client_secret"})


class Form(dict[str, list[Value]]):
    """The fields of a form or query, each with all its values: strings, or Maps for files.

    In a result of `grouped`, the last value of a field may be a Form.
    """


class BrowserForm(Form):
    """A form from a web page. It omits a box that the user has unticked, whatever its default."""


def form_of(pairs: Iterable[tuple[str, str]]) -> Form:
    """Group name-value pairs by name."""
    form = Form()
    for name, value in pairs:
        form.setdefault(name, []).append(value)
    return form


def last_values(form: Form) -> dict[str, Value]:
    """Return the fields as a Map. For a repeated name, the last value wins."""
    return {name: values[-1] for name, values in form.items()}


def outer_name(name: str) -> str:
    """Return the `a` of `a[b][c]`, and any other name unchanged."""
    return nested[1] if "[" in name and (nested := _NESTED.fullmatch(name)) else name


def grouped(form: Form, declared: Container[str] = ()) -> Form:
    """Return a form in which `a[b][c]` is the field `b[c]` of a form under `a`.

    The `declared` names stay as they are, even with brackets.
    """
    outer, inner = Form(), dict[str, Form]()
    for name, values in form.items():
        if "[" in name and name not in declared and (nested := _NESTED.fullmatch(name)):
            spend(2)
            inner.setdefault(nested[1], type(form)())[nested[2] + nested[3]] = values
        else:
            outer[name] = values
    for name, fields in inner.items():
        outer[name] = [*outer.get(name, ()), fields]
    return outer


def ignored_fields(form: Form) -> Container[str]:
    """Return the undeclared fields to accept. An OAuth 2 request may have any (RFC 6749 §3.2)."""
    return form if "grant_type" in form else _OAUTH_FIELDS


def is_blank(kind: Type, values: list[Value]) -> bool:
    """Return whether a field was left empty. A String is `""` then, if it can or must be."""
    if values != [""] or type(kind.base) is Type:
        return False
    return not is_string(kind) or (kind.optional and not is_valid(kind, ""))


def is_valid(kind: Type, value: Value) -> bool:
    """Return whether a type accepts a JSON value."""
    try:
        kind.decode(value)
    except TypeMismatch:
        return False
    return True


def unsent_control(kind: Type) -> Value:
    """Return the value of what browsers omit, an unticked box or an empty selection, or None."""
    if kind.optional or not isinstance(kind.base, BoolType | ListType):
        return None
    return False if isinstance(kind, BoolType) else []


def read_field(kind: Type, values: list[Value]) -> Value:
    """Convert the values of one field of a `grouped` form. Raises TypeMismatch."""
    if not isinstance(form := values[-1], Form):
        return kind.read_all(values)
    if values[1:]:
        raise mismatch(f"{kind.name} either with brackets or without", values[0])
    base = kind.base
    if isinstance(base, RecordType) and not isinstance(base, FileType):
        return read_record(base, form)
    if isinstance(base, TaggedUnion):
        return _read_variant(base, form)
    fields = grouped(form)
    if isinstance(base, ListType) or (type(base) is Type and fields.keys() & {"", "0"}):
        return kind.convert(_read_items(getattr(base, "item", ANYTHING), fields), WITHIN)
    if isinstance(base, MapType) or type(base) is Type:
        return _read_map(kind, fields)
    if isinstance(base, SumType) and len(fields) == 1:
        ((wire, content),) = fields.items()
        if wire in base.variants and base.variants[wire].fields:
            return _read_payload(base, base.variants[wire], content)
    raise mismatch(kind.name, last_values(form))


def read_form(kind: Type, form: Form) -> Value:
    """Convert a form that is the whole body. Raises TypeMismatch."""
    base = kind.base
    if isinstance(base, RecordType):
        return read_record(base, form, ignored_fields(form))
    if isinstance(base, TaggedUnion):
        return _read_variant(base, form)
    # Where the values are scalars or undeclared, brackets are part of the keys.
    is_nested = isinstance(base, MapType) and isinstance(base.item.base, RecordType | MapType)
    return _read_map(kind, grouped(form) if is_nested else form)


def read_record(
    record: RecordType, form: Form, ignored: Container[str] | None = ()
) -> dict[str, Value]:
    """Convert a form to a record. With `ignored` as None, it may have any other fields.

    Raises TypeMismatch.
    """
    from_browser = isinstance(form, BrowserForm) and not record.partial
    form = grouped(form, record.by_wire_name)
    fields, problems = {}, list[Problem]()
    for wire, name in record.by_wire_name.items():
        kind = record.fields[name]
        try:
            if wire in form and (record.needs(name) or not is_blank(kind, form[wire])):
                fields[name] = read_field(kind, form[wire])
            elif record.partial and wire in form:  # a form has no other way to clear a field
                if kind.optional:
                    fields[name] = None
                elif isinstance(kind.base, ListType | MapType):
                    fields[name] = read_field(kind, [Form()])
            elif unsent_control(kind) is not None and (
                from_browser or (ignored is not None and record.needs(name))
            ):
                fields[name] = unsent_control(kind)
        except TypeMismatch as error:
            problems += error.inside(wire)
    reported = {problem.location[0] for problem in problems}
    if ignored is not None and not record.options.ignores_unknown:
        unknown = [key for key in form if key not in record.by_wire_name and key not in ignored]
        problems += [
            record.unknown_field(key, WIRE)
            for key in unknown[:MAX_PROBLEMS]
            if not record.tolerates(key, form[key][-1], WIRE)
        ]
    try:
        fields = record.accept(fields)
    except TypeMismatch as error:
        problems += [problem for problem in error.problems if problem.location[0] not in reported]
    if problems:
        raise TypeMismatch(*problems)
    return fields


def _read_map(kind: Type, fields: Form) -> Value:
    item = kind.base.item if isinstance(kind.base, MapType) else ANYTHING
    items = convert_each(fields.items(), lambda values: read_field(item, values))
    return kind.accept(dict(zip(fields, items, strict=True)))


def _read_items(item: Type, fields: Form) -> list[Value]:
    return convert_each(listed_items(fields), lambda values: read_field(item, values))


def listed_items(fields: Form) -> list[tuple[int, list[Value]]]:
    """Return `a[0]`, `a[1]` … ordered by number, and then each `a[]`. Raises TypeMismatch."""
    for key in fields:
        if key and not _INDEX.fullmatch(key):
            raise mismatch("a number or nothing between the brackets", key)
    items = [(int(key.partition("~")[0]), values) for key, values in fields.items() if key]
    items.sort(key=lambda item: item[0])
    appended = (*_appended(value) for value in fields.get("", ()))
    items += enumerate(([part] for part in appended), len(items))
    return items


def _appended(value: Value) -> list[Value]:
    """Split `a[][b]=1&a[][b]=2` into its items."""
    if not isinstance(value, Form):
        return [value]
    if len({len(values) for values in value.values()}) > 1:
        raise mismatch("numbered items such as `[0]`, as their fields differ", dict(value))
    return [form_of(zip(value, row, strict=True)) for row in zip(*value.values(), strict=True)]


def _read_variant(union: TaggedUnion, form: Form) -> Value:
    tag = union.options.tag
    word = form.get(tag, [None])[-1]
    sent = {tag: union.name_in(word)} if type(word) is str else {}
    variant = union.variant_of(sent)
    if isinstance(content := union.content_of(variant), RecordType):
        fields = read_record(content, form, None if union.ignores_unknown(variant) else (tag,))
    else:
        fields = _read_map(content, grouped(form)) | sent
    if variant.is_tuple:
        return Variant(union.name, variant.name, (fields,))
    return Variant(union.name, variant.name, None, fields or None)


def _read_payload(kind: SumType, variant: StoredRecord, content: list[Value]) -> Value:
    """Convert `shape[Rect][w]=1`, `shape[Point][0]=1` or `shape[Circle]=1`."""
    record = kind.payloads[variant.name]
    is_single = variant.is_tuple and len(variant.fields) == 1
    payload = read_field(record, [Form({"0": content})] if is_single else content)
    return Variant(kind.name, variant.name, () if variant.is_tuple else None).with_payload(payload)
