"""Combines an earlier version of a row with the secrets of the current one.

earlier   {plan: "pro", secret: "a"}
current   {plan: "free", secret: "b"}
restored  {plan: "pro", secret: "b"}
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...base.secret_text import MASK
from ...executor.audit.slot_view import VALUE, SlotView
from ...values import Value, Variant
from ...values.row_digest import row_digest

_SHOWN_PATHS = 10


class _Part(NamedTuple):
    """A part of a row, and how the page shows it."""

    value: Value = None
    shown: Value = None

    @property
    def is_masked(self) -> bool:
        return type(self.shown) is str and MASK in self.shown and self.shown != self.value

    def children(self) -> dict[str, _Part]:
        """Return the parts by their names or positions. A file has none."""
        value, shown = self
        if type(shown) is Variant:
            value, shown = value.payload, shown.payload
        if type(shown) is list:
            return {str(at): _Part(*pair) for at, pair in enumerate(zip(value, shown, strict=True))}
        if type(shown) is dict:
            return {name: _Part(value[name], shown[name]) for name in shown}
        return {}

    def leaves(self) -> Iterator[_Part]:
        children = self.children()
        if not (children or self.value is None or type(self.shown) in (dict, list)):
            yield self
        for child in children.values():
            yield from child.leaves()

    def secrets(self) -> list[Value]:
        return [leaf.value for leaf in self.leaves() if leaf.is_masked]


class MaskedRestore:
    """The `value` that restores an `older` row, apart from its masked leaves.

    Those stay as they are now, or a restored name would bring back an old password.
    """

    def __init__(self, view: SlotView, older: Value, current: Value) -> None:
        self._kept: list[str] = []
        self._returned: list[str] = []
        old, new = _Part(older, view.masked(older)), _Part(current, view.masked(current))
        if _has_only_secrets(old, new) and not view.has_fields(older):
            self.value = older  # the operator can mean nothing else
            self._returned.append(VALUE)
        else:
            self.value = self._merge(old, new, "")

    def warnings(self) -> Iterator[str]:
        """Name the masked values that are not restored, and those that are."""
        effects = ("keep their current values", self._kept), ("come back too", self._returned)
        for effect, paths in effects:
            if paths:
                more = ", …" if len(paths) > _SHOWN_PATHS else ""
                yield f"the masked parts of {', '.join(paths[:_SHOWN_PATHS])}{more} {effect}"

    def _merge(self, old: _Part, new: _Part, path: str) -> Value:
        if _digest(old.value) == _digest(new.value) or not (old.secrets() or new.secrets()):
            return old.value
        if old.is_masked or new.is_masked or _has_only_secrets(old, new):
            self._kept.append(path or VALUE)
            return new.value
        kind = type(old.shown)
        is_alike = kind is type(new.shown) and kind in (dict, list, Variant)
        if not is_alike or (kind is Variant and old.value.name != new.value.name):
            # What has been removed has no current secrets, and is incomplete without its own.
            if old.secrets():
                self._returned.append(path or VALUE)
            return old.value
        olds, news = old.children(), new.children()
        if kind is list:
            news = _counterparts(olds, news)
        merged = {}
        for name in olds | news:
            inner = f"{path}.{name}" if path else name
            value = self._merge(olds.get(name, _Part()), news.get(name, _Part()), inner)
            if value is not None or (name in olds and (name in news or not olds[name].secrets())):
                merged[name] = value
        if kind is Variant:
            return old.value.with_payload(merged)
        return list(merged.values()) if kind is list else merged


def _has_only_secrets(old: _Part, new: _Part) -> bool:
    leaves = [*old.leaves(), *new.leaves()]
    return bool(leaves) and all(leaf.is_masked for leaf in leaves)


def _digest(value: Value) -> bytes:
    return row_digest(None, value)


def _counterparts(olds: dict[str, _Part], news: dict[str, _Part]) -> dict[str, _Part]:
    """Return what each element of a List has become, so that none gets another's secret."""

    def id_of(part: _Part) -> Value:
        return part.value.get("id") if type(part.value) is dict else None

    identities: list[Callable[[str, _Part], Value]] = [
        lambda _, part: part.value,
        lambda _, part: id_of(part),
        lambda _, part: part.shown,
        lambda _, part: part.secrets() or None,
        lambda at, part: at if len(olds) == len(news) and id_of(part) is None else None,
    ]
    paired, unpaired = {}, dict(news)
    for identity in identities:
        candidates: dict[bytes, list[str]] = {}
        for at, part in reversed(unpaired.items()):
            if (name := identity(at, part)) is not None:
                candidates.setdefault(_digest(name), []).append(at)
        for at, part in olds.items():
            if at not in paired and (alike := candidates.get(_digest(identity(at, part)))):
                paired[at] = unpaired.pop(alike.pop())
    return paired
