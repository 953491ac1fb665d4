"""Finds the input that a rejection blames, in a request's parameters or in a `Form<T>`.

A rejection knows names in the program, such as `lines[2].qty` or the `sku` of a stored row. Its
last name selects the input, and the names before it decide between several.
"""

from collections.abc import Iterator, Sequence
from itertools import filterfalse, takewhile
from typing import NamedTuple

from ..errors import Blame
from ..model.parameter_sources import FIELD, OUTSIDE_BODY
from ..model.path_template import VARIABLE
from ..model.program_spec import HandlerInfo
from ..model.stored_types import SUBMISSION
from ..txn.outcomes.form_outcomes import is_control
from ..values import Value
from .codecs import Codecs
from .declared_types import ListType, Type
from .form_controls import nested_record
from .form_values import form_record
from .handler_signature import FieldError
from .mismatch import Reason


class _Step(NamedTuple):
    """A parameter or a field. `wire` is "" for a parameter whose fields are sent without it."""

    name: str
    wire: str
    has_rows: bool


_Input = tuple[_Step, ...]
_Located = list[tuple[_Step, int | None]]
"""The steps to an input, each with the number of its row if the rejection tells it."""


def _inputs(name: str, wire: str, kind: Type, outer: Sequence[Type] = ()) -> Iterator[_Input]:
    record = nested_record(kind)
    step = _Step(name, wire, record is not None and isinstance(kind.base, ListType))
    yield (step,)
    if record is not None and all(record is not other for other in outer):
        for sent, field in record.by_wire_name.items():
            for rest in _inputs(field, sent, record.fields[field], (*outer, record)):
                yield (step, *rest)


def _located(blame: Blame, inputs: Sequence[_Input]) -> _Located | None:
    """Return the one input that fits a rejection best."""
    names = [name for name in reversed(blame.path) if type(name) is str]
    rows = [row for row in blame.path[:-1] if type(row) is int]

    def fit(steps: _Input) -> tuple[int, bool, int]:
        same = (step.name == name for step, name in zip(reversed(steps), names, strict=False))
        has_same_rows = sum(step.has_rows for step in steps[:-1]) == len(rows)
        return sum(takewhile(bool, same)), has_same_rows, -len(steps)

    fitting = sorted((steps for steps in inputs if fit(steps)[0]), key=fit, reverse=True)
    if not fitting or (fitting[1:] and fit(fitting[0]) == fit(fitting[1])):
        return None
    best = fitting[0]
    numbers = iter(rows if fit(best)[1] else ())
    return [(step, next(numbers, None) if step.has_rows else None) for step in best]


def _parameters(info: HandlerInfo, codecs: Codecs) -> list[_Input]:
    """Return the inputs that a client can correct, which those in the path are not."""
    in_path, given = VARIABLE.findall(info.route.path) if info.route else [], info.given
    declared = zip(given.params, map(codecs.of, given.types), strict=False)
    kinds = {name: form_record(kind) or kind for name, kind in declared if name not in in_path}
    sources = {name: info.sources.get(name, ("", name)) for name in kinds}
    in_body = [name for name in kinds if sources[name][0] not in OUTSIDE_BODY]
    unplain = [name for name in in_body if not kinds[name].plain]
    inputs: list[_Input] = []
    for name, kind in kinds.items():
        source, wire = sources[name]
        is_embedded = source == FIELD or bool(info.route and info.route.embed)
        is_body = unplain == [name] and not is_embedded and nested_record(kind) is not None
        inputs += _inputs(name, "" if is_body else wire, kind)
    return inputs


def blamed_inputs(blamed: Sequence[Blame], info: HandlerInfo, codecs: Codecs) -> list[FieldError]:
    """Return the `fields` of a rejection. Without the number of a row, a path ends at its List."""
    inputs, errors = _parameters(info, codecs), []
    for blame in blamed:
        if (located := _located(blame, inputs)) is None:
            continue
        path: list[str | int] = []
        for step, row in located:
            path += [step.wire] if row is None else [step.wire, row]
            if step.has_rows and row is None:
                break
        field = ".".join(map(str, [located[0][0].name, *path[1:]]))
        sent = tuple(key for key in path if key != "")
        reason = Reason(blame.code, blame.params)
        errors.append(FieldError(field, "a rejected value", blame.wanted, sent, reason))
    return errors


def with_rejection(form: Value, kind: Type, blamed: Sequence[Blame], message: str) -> Value:
    """Return a form of type `kind` with a rejection at its fields, or else with `message`."""
    record = form_record(kind)
    assert record is not None
    inputs, marked = list(_inputs("", "", record)), dict[int, Blame]()
    for blame in blamed:
        located = _located(blame, inputs)
        if located and is_control(control := _control(form, located[1:])):
            marked.setdefault(id(control), blame)
        if blame.source is not None:
            for control in _controls_with(blame.source, form["fields"], form["value"]):
                marked.setdefault(id(control), blame)
    form = {**form, "value": None, "fields": _with_errors(form["fields"], marked)}
    if SUBMISSION in form:  # reading it again would drop the rejection
        form[SUBMISSION] = None
    if marked:
        return form
    return {**_with_code(form, "custom"), "errors": [*form["errors"], message]}


def _control(form: Value, located: _Located) -> Value:
    """Return the part of `form.fields` for an input, or None if that is not certain."""
    part, value = form["fields"], form["value"]
    for step, row in located:
        part, value = part[step.name], value and value.get(step.name)
        if step.has_rows:
            rows = list(filterfalse(_is_left_out, part))
            row = 0 if row is None and len(rows) == 1 else row
            if row is None or len(rows) != len(value or ()) or not 0 <= row < len(rows):
                return None
            part, value = rows[row], value[row]
    return part


def _is_left_out(row: Value) -> bool:
    return any(part.get("left_out") for part in row.values() if is_control(part))


def _controls_with(source: Value, part: Value, value: Value) -> Iterator[Value]:
    """Yield the controls in a `part` of `form.fields` whose `value` a builtin was reading."""
    if is_control(part):
        items = value if type(value) is list else [value]
        if any(_is_content_of(source, item) for item in items):
            yield part
    elif type(part) is list:
        for row, item in zip(filterfalse(_is_left_out, part), value or (), strict=False):
            yield from _controls_with(source, row, item)
    elif value:
        yield from (*_controls_with(source, inner, value.get(name)) for name, inner in part.items())


def _is_content_of(source: Value, item: Value) -> bool:
    if type(item) is not dict or type(source) is dict:
        return bool(item == source)
    content = source.encode("utf-8", "replace") if type(source) is str else source
    return bool(item.get("content") == content)


def _with_errors(part: Value, marked: dict[int, Blame]) -> Value:
    if type(part) is list:
        return [_with_errors(row, marked) for row in part]
    if not is_control(part):
        return {name: _with_errors(inner, marked) for name, inner in part.items()}
    if (blame := marked.get(id(part))) is None:
        return part
    return {**_with_code(part, blame.code), "error": blame.message}


def _with_code(part: dict[str, Value], code: str) -> dict[str, Value]:
    return {**part, "code": part["code"] or code} if "code" in part else part
