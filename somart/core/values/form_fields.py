"""Writes nested values as the fields of a form or a query, as `validation/forms.py` reads them."""

from collections.abc import Iterator, Mapping

from ..base.pacing import walked
from .value_types import Value


def form_fields(entries: Mapping[str, Value]) -> Iterator[tuple[str, Value]]:
    """Yield each scalar with its name, such as `items[0][price]`. `()` is left out.

    An outer List of scalars repeats its name instead. This may pause.
    """
    for name, value in walked(entries.items()):
        is_flat = type(value) is list and {dict, list}.isdisjoint(map(type, value))
        items = value if is_flat else [value]
        for item in walked(items):
            yield from _nested(name, item)


def _nested(name: str, value: Value) -> Iterator[tuple[str, Value]]:
    if type(value) in (dict, list):
        entries = walked(value.items()) if type(value) is dict else enumerate(walked(value))
        for key, item in entries:
            yield from _nested(f"{name}[{key}]", item)
    elif value is not None:
        yield name, value
