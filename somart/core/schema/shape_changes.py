"""Compares the parts of a run's variable that its stored type does not describe. No I/O."""

from collections.abc import Iterator
from functools import partial

from ..model.stored_types import parse_type
from ..model.workflow_spec import ITEMS, RECORD, SEPARATOR, VARIANT
from ..values import Value, Variant
from .model import StoredStep
from .reshaping import DeclaredPart, Reshaping, steps_of
from .type_changes import TypeChange, TypeChanges, ValueTest


def shape_changes(
    types: TypeChanges, reshaping: Reshaping, was: StoredStep, name: str
) -> Iterator[tuple[TypeChange, ValueTest]]:
    """Yield each change of a variable's shape, with the test of whether it affects a value."""
    for declared in reshaping.declared:
        for change, test in types.with_tests(declared.old, declared.new, TypeChange("")):
            yield change, partial(_has_affected_part, reshaping, declared, test)
    old, new = reshaping.before, reshaping.after
    changed = {path: x for path, x in new.items() if old.get(path) not in (x, x.rstrip("?"))}
    gained = {_parent(path) for path in new if path not in old}
    for path in (path for path in old if path not in new and not path.endswith(ITEMS)):
        # A literal may have a field too many, unless that may have been renamed.
        if _parent(path) in gained or new.get(_parent(path), "").startswith(RECORD):
            changed[path] = ""
    for path, kind in changed.items():
        part = name + path.replace(SEPARATOR + ITEMS, ITEMS).replace(SEPARATOR, ".")
        text = f"{part} must be {kind.lstrip(VARIANT)}" if kind else f"{part} was removed"
        affects = partial(_has_misfit, types, reshaping, path, kind)
        yield TypeChange(text, is_legacy=not was.is_described), affects


def _has_misfit(
    types: TypeChanges, reshaping: Reshaping, path: str, kind: str, value: Value
) -> bool:
    parts = _parts(reshaping.with_new_fields(value), steps_of(path))
    return not all(_fits(types, kind, part) for part in parts)


def _has_affected_part(
    reshaping: Reshaping, declared: DeclaredPart, affects: ValueTest, value: Value
) -> bool:
    parts = _parts(reshaping.with_new_fields(value), steps_of(declared.path))
    return any(affects(declared.stored(part)) for part in parts)


def _parent(path: str) -> str:
    return path.rpartition(SEPARATOR)[0]


def _parts(value: Value, path: list[str]) -> Iterator[Value]:
    if not path:
        yield value
    elif path[0] == ITEMS and type(value) in (list, dict):
        items = value.values() if type(value) is dict else value
        for item in items:
            yield from _parts(item, path[1:])
    elif type(value) is dict:
        yield from _parts(value.get(path[0]), path[1:])
    elif type(value) is Variant and path[0] == value.name:
        yield from _parts(dict(value.payload), path[1:])


def _fits(types: TypeChanges, kind: str, value: Value) -> bool:
    if value is None or not kind:
        return value is None and (not kind or kind.endswith("?"))
    if kind.startswith(VARIANT):  # nothing translates its name here
        return type(value) is Variant and value.name in kind.rstrip("?").split(VARIANT)
    return types.fits(parse_type(kind.replace(RECORD, "Map")), value)
