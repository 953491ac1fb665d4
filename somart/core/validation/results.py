"""Restricts a handler's result to what its declared type contains."""

from collections.abc import Callable
from functools import partial

from ..errors import invalid_value, type_error
from ..model.wire_form import BODY_LAYOUT, Layout, WireForm
from ..txn.transaction import current_call
from ..values import Value
from ..values.markup import is_markup
from ..values.media_types import is_json
from ..values.response_marker import STATUS, STREAM, has_marker
from ..values.row_source import converted_body
from .constraints import unconstrained
from .declared_types import OUT, RESULT, Direction, Type
from .mismatch import TypeMismatch

BODY = "_body"


def is_response(value: Value) -> bool:
    """Return whether a value comes from `response`, `html`, `redirect` or `sse`."""
    if type(value) is not dict or (STATUS not in value and STREAM not in value):
        return False
    return has_marker(value, STATUS) or has_marker(value, STREAM)


def is_document(response: dict[str, Value]) -> bool:
    """Return whether a response is anything but a success with JSON."""
    return str(response.get(STATUS)) >= "3" or any(
        key.lower() in ("content-type", "_content_type") and not is_json(str(item))
        for key, item in response.items()
        if item is not None
    )


def with_body(result: Value, convert: Callable[[Value], Value]) -> Value:
    """Convert a result, or the body of a `response(…)` that is neither an error nor a document."""
    if not is_response(result):
        return convert(result)
    body, status = result.get(BODY), str(result.get(STATUS))
    if body in (None, "") or status >= "4" or is_markup(body):
        return result
    return (
        result
        if is_document(result) and type(body) in (str, bytes)
        else {**result, BODY: converted_body(body, convert)}
    )


def checked_result(kind: Type, handler: str, result: Value, direction: Direction = OUT) -> Value:
    """Return a result with only its declared fields. Raises SomaError if it has another type."""
    try:
        if not is_response(result):
            return kind.convert(result, direction)
        if kind.base.name == "Map":  # the type describes the response itself
            return result
        return with_body(result, lambda body: kind.convert(body, direction))
    except TypeMismatch as error:
        # The message has no values, which may be just what the type was meant to hide.
        problems = "; ".join(f"{one.prefix}expected {one.wanted}" for one in error.problems)
        is_rejection = direction == RESULT and _is_helper(handler) and _has_type(kind, result)
        error_of = invalid_value if is_rejection else type_error
        raise error_of(f"the result of {handler}() is not {kind.name}: {problems}") from None


def _is_helper(handler: str) -> bool:
    """Return whether a handler's result goes to another handler, which may be about to store it."""
    cause = current_call()
    return cause is None or cause.handler != handler


def _has_type(kind: Type, result: Value) -> bool:
    try:
        unconstrained(kind.convert, result, RESULT)
    except TypeMismatch:
        return False
    return True


def with_wire_names(to_wire: WireForm, layout: Layout, result: Value) -> Value:
    """Rename the fields of a result. A body that `layout` does not describe may have its own."""
    if not is_response(result):
        return to_wire.renamed(result, layout)
    is_declared = type(layout) is str and to_wire.has_records(layout)
    if BODY in result and BODY_LAYOUT in result and not (is_declared and str(result[STATUS]) < "4"):
        rename = partial(to_wire.renamed, layout=result[BODY_LAYOUT])
        return {**result, BODY: converted_body(result[BODY], rename)}
    return with_body(result, lambda body: to_wire.renamed(body, layout))
