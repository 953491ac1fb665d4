"""The form of a row, generated from its type. `value_inputs.py` says what its controls hold."""

from collections.abc import Mapping
from typing import Any

from ...base import limits
from ...base.secret_text import MASK
from ...executor.audit.slot_view import KEY, VALUE, Fields, Row, SlotView, display_text
from ...model.stored_types import ANY, NORMALIZERS, RECORD_MARK, WHOLE_KEY, TypeName
from ...validation.codecs import Codecs
from ...validation.constraints import unconstrained
from ...validation.mismatch import TypeMismatch, mismatch
from ...values import Value, equals_strictly
from ...values.scalars import PRIMITIVES, SCALARS
from .value_inputs import Input, NoInput, Shape, ValueInputs
lazy from ...executor.app import App

_SCALAR_NAMES = {SCALARS[name].representation: name for name in PRIMITIVES}
_KEPT = ", and saving keeps it as it is"
_LOCKED_AND_MISSING = "only the program can set this: add the row in the application"


class InvalidFields(Exception):
    """The input of some controls is invalid. `problems` has a message for each, by its name."""

    def __init__(self, problems: dict[str, str]) -> None:
        self.problems = problems


class _Control:
    """The control for one field, whose `value` is `shown` without its secrets."""

    def __init__(self, codecs: Codecs, declared: TypeName, value: Value, shown: Value) -> None:
        if declared.name == ANY.name and type(value) in _SCALAR_NAMES:  # it keeps its type
            declared = TypeName(_SCALAR_NAMES[type(value)], optional=True)
        self.declared = declared
        self._types, self._inputs = codecs.types, ValueInputs(codecs)
        self._text = display_text(shown)
        self._input: Input = None
        self.is_missing = value is None and not codecs.of(declared.text).optional
        self.lock = self._lock(value, shown)
        """Why the field cannot be edited, or ""."""
        if not self.lock and not self._holds(value):
            self.lock = f"no control can hold this value{_KEPT}"

    def _lock(self, value: Value, shown: Value) -> str:
        is_whole = shown is value or equals_strictly(shown, value)
        if not is_whole and MASK in (self._text or ""):
            return "masked"
        if not is_whole or self._types.has_file(self.declared) or self.declared.name == "Bytes":
            return f"files, Bytes and secrets cannot be edited here{_KEPT}"
        if len(self._text or "") > limits.FIELD_CHARS:
            return f"this value is too long to edit here{_KEPT}"
        return ""

    def _holds(self, value: Value) -> bool:
        """Take a value as the input. Return False if a part would change without being edited."""
        try:
            self._input = self._inputs.of(self.declared, value)
            is_scalar = not isinstance(self._input, (list, dict))
            return is_scalar or equals_strictly(unconstrained(self.parse, self._input), value)
        except TypeMismatch:
            return True  # the stored value is invalid, and an edit can only repair it
        except NoInput, RecursionError:
            return False

    def parse(self, entered: Input) -> Value:
        """Return the value for what was entered. Raises TypeMismatch."""
        try:
            return self._inputs.parse(self.declared, entered)
        except RecursionError:
            raise mismatch("a value with fewer levels", "…") from None

    def describe(self) -> dict[str, Any]:
        """Return what the page needs to draw the control. A locked one only shows a string."""
        text = self._text and self._text[: limits.FIELD_CHARS]
        shown = text if self.lock else self._input
        return {"type": self.declared.text, "input": shown, "lock": self.lock}


class RowForm:
    """The controls of one row, or for None those of a new one, with its defaults.

    The `key` is None while a new row has none.
    """

    def __init__(self, app: App, view: SlotView, row: Row | None, key: Value) -> None:
        codecs, facts = app.codecs, app.spec.storage
        self._normalized = facts.normalized_fields.get(view.decl.table, {})
        self._is_new = row is None
        self._inputs = ValueInputs(codecs)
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
                control.lock = "the row cannot be read: delete it, and add it again"
            elif (
                view.is_secret(view.decl.name if name == VALUE else name)
                and control.declared.name == "String"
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

    def shapes(self) -> dict[str, Shape]:
        """Return the shape of each type that the controls need."""
        return self._inputs.shapes(control.declared for control in self._controls.values())

    def apply(self, entered: Mapping[str, Input]) -> Value:
        """Return the row with some fields replaced. Raises InvalidFields."""
        values, problems = {}, {}
        if self._is_new:
            entered = {**self._from_key, **entered}
            for position, part in self._key_parts.items():
                if problem := self._misspelling(str(position), part):
                    raise InvalidFields({KEY: problem})
        for name in self._missing(entered):
            is_locked = self._controls[name].lock
            problems[name] = _LOCKED_AND_MISSING if is_locked else "a value is required"
        for name, given in entered.items():
            control = self._controls.get(name)
            if control is None or (problem := self._obstacle(name, given)):
                problems[name] = problem if control else "the row has no such field"
                continue
            try:
                values[name] = control.parse(given)
            except TypeMismatch as error:
                problems[name] = str(error)
        if problems:
            raise InvalidFields(problems)
        return {**self._row.value, **values} if self._has_fields else values.get(VALUE)

    def _obstacle(self, name: str, entered: Input) -> str:
        """Return why a field cannot have what was entered, whatever its type, or ""."""
        if name in self._from_key:
            key = self._from_key[name]
            return "" if entered == key else f"it follows the key, and must be {key}"
        return self._controls[name].lock or self._misspelling(name, entered)

    def _misspelling(self, name: str, entered: Input) -> str:
        for wording, normalize in map(NORMALIZERS.__getitem__, self._normalized.get(name, ())):
            if isinstance(entered, str) and normalize(entered) != entered:
                return f"the program stores this {wording}: enter {normalize(entered)}"
        return ""

    def _missing(self, entered: Mapping[str, Input]) -> list[str]:
        """Return the fields without which a new row cannot be stored."""
        if not self._is_new:
            return []
        controls = self._controls.items()
        return [name for name, control in controls if control.is_missing and name not in entered]
