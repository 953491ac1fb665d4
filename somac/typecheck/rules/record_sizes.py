"""Decides what `len` and `.size` mean for a value that has fixed fields."""

from ...frontend import nodes as n
from ...resolve.annotations.wire_options import is_file
from .. import model as t
from ..context import BodyContext, quoted
from ..declarations import REQUEST_FIELDS, Declarations
from ..findings import COUNTED_FIELDS
from ..model import Type

DATE_PARTS = ("year", "month", "day", "hour", "minute", "second", "weekday")
TRANSITION_FIELDS = ("id", "from", "to")
PAIRS = (("acc", "val"), ("key", "value"), ("index", "value"), ("left", "right"))


def is_date_part(owner: Type, name: str) -> bool:
    """Return whether `owner.name` is a field of a result of `date_parts`."""
    return name in DATE_PARTS and not owner.name and tuple(owner.fields or ()) == DATE_PARTS


def has_byte_size(declarations: Declarations, owner: Type) -> bool:
    """Return whether a value may be a `File`, or one with changed or added fields."""
    return any(_is_file(declarations, option) for option in owner.options)


def _is_file(declarations: Declarations, kind: Type) -> bool:
    fields = declarations.fields(kind) or {}
    is_whole = fields.keys() >= {"name", "content_type", "content"}
    return is_whole and is_file(declarations.program, n.TypeRef(kind.name))


def has_fixed_fields(declarations: Declarations, owner: Type) -> bool:
    """Return whether the size of a value says nothing about it, as for a declared record."""
    return all(_description(declarations, option) for option in owner.options)


def _description(declarations: Declarations, kind: Type) -> str:
    """Return a name for a value with fixed fields, or "" for a collection."""
    if kind.is_response or kind.ref is t.REPLY.ref:
        return "a response"
    fields = declarations.fields(kind)
    if fields is None or any(field.omissible for field in fields.values()):
        return ""  # the size of a patch tells whether it changes anything
    if kind.name:
        return f"the record {kind.name}"
    if fields.keys() >= REQUEST_FIELDS.keys():
        return "a request"
    if kind.is_outcome:
        return "the result of `try`"
    return "a record" if tuple(fields) in (DATE_PARTS, TRANSITION_FIELDS, *PAIRS) else ""


def check_counted_fields(context: BodyContext, node: n.Node, value: n.Expr) -> None:
    """Report `node`, which gives the size of `value`, if that is only its number of fields."""
    declarations, owner = context.declarations, context.type(value).present
    if not has_fixed_fields(declarations, owner):
        return
    counted = _description(declarations, owner.options[0])
    written = quoted(value)
    if has_byte_size(declarations, owner):
        fix = f"write `{written}.size` for its size in bytes"
    else:
        fix = f"measure one of its fields, or write `len({written}.keys())` to count them"
    # There is no edit, since one that kept the result would only hide the mistake.
    message = f"`{quoted(node)}` counts the fields of {counted}"
    context.trap(COUNTED_FIELDS, node, owner, message, fix)
