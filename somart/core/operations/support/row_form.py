"""The form of a row, generated from its type. Each control holds a string, or None for `()`."""

from collections.abc import Mapping
from typing import Any

from ...base import limits
from ...base.secret_text import MASK
from ...executor.audit.slot_view import KEY, VALUE, Fields, Row, SlotView, display_text
from ...model.stored_types import ANY, NORMALIZERS, RECORD_MARK, WHOLE_KEY, TypeName
from ...validation.codecs import Codecs
from ...validation.constraints import unconstrained
from ...validation.declared_types import json_in
from ...validation.mismatch import TypeMismatch
from ...values import Value, Variant, equals_strictly
from ...values.json_codec import to_json
from ...values.scalars import PRIMITIVES, SCALARS
from .type_labels import type_label
lazy from ...executor.app import App

_SCALAR_NAMES = {SCALARS[name].representation: name for name in PRIMITIVES}


class InvalidFields(Exception):
    """The input of some controls is invalid. `problems` has a message for each, by its name."""

    def __init__(self, problems: dict[str, str]) -> None:
        self.problems = problems


class _Control:
    """The control for one field, whose `value` is `shown` without its secrets."""

    def __init__(self, codecs: Codecs, declared: TypeName, value: Value, shown: Value) -> None:
        if declared.name == ANY.name and type(value) in _SCALAR_NAMES:  # it keeps its type
            declared = TypeName(_SCALAR_NAMES[type(value)], optional=True)
        self._types = codecs.types
        self._declared = declared
        self._codec = codecs.of(declared.text)
        self._choices = self._list_choices()
        self._is_json = not (self._choices or self._types.scalar(declared))
        self._text = display_text(shown)
        self.is_missing = value is None and not self._codec.optional
        self.lock = self._lock(value, shown)
        """Why the field cannot be edited, or ""."""
        if self._is_json and value is not None and not self.lock:
            self._text = to_json(codecs.to_wire(codecs.to_wire.renamed(value, str(declared))))
            if not self._round_trips(value):
                self.lock = "JSON cannot express this value: change it with soma eval"

    def _list_choices(self) -> dict[str, Value]:
        name = self._declared.name
        if name == "Bool":
            return {"true": True, "false": False}
        variants = self._types.parts(name) if name in self._types.sums else ()
        if any(variant.fields for variant in variants):
            return {}
        return {variant.name: Variant(name, variant.name) for variant in variants}

    def _lock(self, value: Value, shown: Value) -> str:
        is_whole = shown is value or equals_strictly(shown, value)
        if not is_whole and MASK in (self._text or ""):
            return "masked"
        if not is_whole or self._types.has_file(self._declared) or self._declared.name == "Bytes":
            return "files, Bytes and secrets cannot be edited here"
        if len(self._text or "") > limits.FIELD_CHARS:
            return "too long to edit here: change it with soma eval"
        return ""

    def _round_trips(self, value: Value) -> bool:
        try:
            return equals_strictly(unconstrained(self.parse, self._text), value)
        except TypeMismatch:
            return True  # the stored value is invalid, and an edit can only repair it

    def parse(self, entered: str | None) -> Value:
        """Return the value for what was entered. Raises TypeMismatch."""
        if entered is None:
            return self._codec.accept(None)
        if entered in self._choices:
            return self._choices[entered]
        if self._is_json:
            return self._codec.accept(json_in(entered, f"{self._declared} as JSON"))
        return self._codec.read(entered if self._declared.name == "String" else entered.strip())

    def describe(self) -> dict[str, Any]:
        """Return what the page needs to draw the control."""
        return {
            "type": self._declared.text,
            "label": type_label(self._declared),
            "kind": "JSON" if self._is_json else self._declared.name,
            "choices": list(self._choices),
            "optional": self._codec.optional,
            "text": self._text and self._text[: limits.FIELD_CHARS],
            "lock": self.lock,
        }


class RowForm:
    """The controls of one row, or for None those of a new one, with its defaults.

    The `key` is None while a new row has none.
    """

    def __init__(self, app: App, view: SlotView, row: Row | None, key: Value) -> None:
        codecs, facts = app.codecs, app.spec.storage
        self._normalized = facts.normalized_fields.get(view.decl.table, {})
        self._is_new = row is None
        if row is None:
            row = Row(codecs.completed({}, view.record.name) if view.record else None)
        self._row = row
        self._has_fields = view.has_fields(row.value)
        types = {VALUE: view.decl.declared.row}
        if self._has_fields:
            declared = view.record.fields if view.record else ()
            types = {field.name: field.declared for field in declared}
        shown = view.shown(row)
        self._controls = {
            name: _Control(codecs, types.get(name, ANY), value, shown[name])
            for name, value in view.fields(row).items()
            if name != RECORD_MARK
        }
        for name, control in self._controls.items():
            if row.error:
                control.lock = "the row cannot be read: replace it with soma eval"
            elif (
                view.is_secret(view.decl.name if name == VALUE else name)
                and control.describe()["kind"] == "String"
            ):
                control.lock = "masked"  # also while it is `()`, or a password would be stored
        parts = dict(enumerate(key)) if type(key) is list else {}
        self._key_parts = {at: display_text(x) for at, x in {**parts, WHOLE_KEY: key}.items()}
        self._from_key: dict[str, str | None] = {}
        self._follow_key(facts.key_fields.get(view.decl.table, {}), shown)

    def _follow_key(self, positions: Mapping[str, int], shown: Fields) -> None:
        """Lock the fields that have the key. One that differs from it can be repaired."""
        has_id = not self._is_new and display_text(shown.get("id")) == self._key_parts[WHOLE_KEY]
        if has_id:  # also if the compiler could not follow its way
            positions = {"id": WHOLE_KEY, **positions}
        for name, position in positions.items():
            if name in self._controls and not self._controls[name].lock:
                self._from_key[name] = part = self._key_parts.get(position)
                if self._is_new or display_text(shown[name]) == part:
                    self._controls[name].lock = "it follows the key"

    def describe(self) -> list[dict[str, Any]]:
        """Return the controls, in the order of the fields."""
        return [{"name": name, **control.describe()} for name, control in self._controls.items()]

    def apply(self, entered: Mapping[str, str | None]) -> Value:
        """Return the row with some fields replaced. Raises InvalidFields."""
        values, problems = {}, {}
        if self._is_new:
            entered = {**self._from_key, **entered}
            for position, part in self._key_parts.items():
                if problem := self._misspelling(str(position), part):
                    raise InvalidFields({KEY: problem})
        for name in self._missing(entered):
            is_locked = self._controls[name].lock
            problems[name] = "add such a row with soma eval" if is_locked else "a value is required"
        for name, string in entered.items():
            control = self._controls.get(name)
            if control is None or (problem := self._obstacle(name, string)):
                problems[name] = problem if control else "the row has no such field"
                continue
            try:
                values[name] = control.parse(string)
            except TypeMismatch as error:
                problems[name] = str(error)
        if problems:
            raise InvalidFields(problems)
        return {**self._row.value, **values} if self._has_fields else values.get(VALUE)

    def _obstacle(self, name: str, entered: str | None) -> str:
        """Return why a field cannot have what was entered, whatever its type, or ""."""
        if name in self._from_key:
            key = self._from_key[name]
            return "" if entered == key else f"it follows the key, and must be {key}"
        return self._controls[name].lock or self._misspelling(name, entered)

    def _misspelling(self, name: str, entered: str | None) -> str:
        for wording, normalize in map(NORMALIZERS.__getitem__, self._normalized.get(name, ())):
            if entered is not None and normalize(entered) != entered:
                return f"the program stores this {wording}: enter {normalize(entered)}"
        return ""

    def _missing(self, entered: Mapping[str, str | None]) -> list[str]:
        """Return the fields without which a new row cannot be stored."""
        if not self._is_new:
            return []
        controls = self._controls.items()
        return [name for name, control in controls if control.is_missing and name not in entered]
