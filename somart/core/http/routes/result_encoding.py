"""Prepares a handler's result for its client before the commit, so a wrong one changes nothing."""

from collections.abc import Callable
from functools import partial, wraps
from inspect import iscoroutinefunction
from typing import Any

from ...model.normalizer import Convert
from ...model.program_spec import ANY_STATUS, HandlerInfo
from ...model.stored_types import StoredTypes, parse_type
from ...txn.outcomes.caught_failures import unless_failed
from ...txn.transaction import CURRENT
from ...validation.codecs import Codecs
from ...validation.results import checked_result, with_body, with_wire_names
from ...values import Value, Variant
from ...values.each_steps import Steps
from ...values.markup import is_markup
from .error_pages import unless_error_page

Body = Callable[..., Any]
_NO_CONTENT = 204


def wraps_strings(info: HandlerInfo, codecs: Codecs) -> bool:
    """Return whether a String result is sent under `result` even if it contains JSON."""
    is_declared = not info.inferred and parse_type(info.returns).name == "String"
    return info.route is not None and is_declared


def encoding_result(method: Body, info: HandlerInfo, codecs: Codecs) -> Body:
    """Return a method whose result has only what its type declares, in its wire form."""
    steps = _restrictions(info, codecs)
    wrapped: tuple[type, ...] = ()
    if codecs.to_wire.is_needed:
        wrapped += (Variant,)
    if wraps_strings(info, codecs):
        wrapped += (str,)
    is_object = steps and parse_type(info.returns).name in codecs.types.records
    if codecs.types.wire:
        layout = info.layout or ("" if info.inferred else info.returns)
        steps.append(partial(with_wire_names, codecs.to_wire, layout))
    if wrapped and info.name != "ws" and not is_object:
        steps.append(partial(with_body, convert=partial(_under_result, codecs.types, wrapped)))
    if codecs.to_wire.is_needed:
        steps.append(codecs.to_wire)
    if not info.error_handler and any(
        made.startswith(("2", ANY_STATUS)) for made in info.responses
    ):
        steps.insert(0, unless_error_page)
    steps.insert(0, unless_failed)  # before anything copies the result
    return _followed_by(method, steps, info.steps) if steps else method


def _restrictions(info: HandlerInfo, codecs: Codecs) -> list[Convert]:
    declared = parse_type(info.returns)
    if info.inferred or declared.name == "Any" or (info.route and info.route.status == _NO_CONTENT):
        return []
    kind = codecs.of(info.returns)
    check = partial(checked_result, kind, info.name)
    return [partial(_unless_exact, check) if info.proved_result else check]


def _unless_exact(check: Convert, result: Value) -> Value:
    return result if CURRENT.get().has_exact_result else check(result)


def _under_result(types: StoredTypes, kinds: tuple[type, ...], body: Value) -> Value:
    """Wrap a single value that `response_builder` would otherwise take for an object."""
    if type(body) is Variant and types.options(body.type_name).tag:
        return body
    return {"result": body} if type(body) in kinds and not is_markup(body) else body


def _followed_by(method: Body, steps: list[Convert], has_batches: bool) -> Body:
    def encode(value: Value) -> Value:
        if has_batches and type(value) is Steps:  # the result follows the last batch
            value.rest = value.rest and _followed_by(value.rest, steps, has_batches)
            return value
        for step in steps:
            value = step(value)
        return value

    async def awaiting(*args: Value) -> Value:
        return encode(await method(*args))

    def direct(*args: Value) -> Value:
        return encode(method(*args))

    return wraps(method)(awaiting if iscoroutinefunction(method) else direct)
