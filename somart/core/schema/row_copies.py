"""Converts the copies of a slot's rows that workflow runs hold (design/schemas.md).

After `let order = orders[id]`, a run has an `Order` in its variables, and perhaps in the arguments
of its call. If that no longer fits the type, it is read through the conversions of `orders`.
"""

from ..errors import SomaError
from ..executor.job_binding import find_handler
from ..migrations.later_fields import narrowed
from ..model.job_parameters import bind_arguments
from ..model.migration_spec import ConversionSpec
from ..model.stored_types import RECORD_MARK, TypeName, parse_type
from ..storage.rows import Key
from ..txn.outbox.job_outbox import decode_job
from ..values import Value, Variant
from .difference import Difference, Impact
from .type_changes import TypeChange, TypeChanges
lazy from ..executor.app import App
lazy from ..migrations.cell_migrations import CellMigrations
lazy from .model import Schema, SlotMigration


def if_conversion_fails(app: App, converted: Difference) -> Difference:
    """Return the difference for those of some runs or jobs whose copies cannot be converted."""

    def affects(key: Key, row: Value) -> bool:
        if converted.affects is None or not converted.affects(key, row):
            return False
        try:
            if reader := app.run_readers.get(converted.table):
                reader(row)
            elif handler := find_handler(app, job := decode_job(row), job.handler):
                args = bind_arguments(handler[0], job.params, job.args)
                app.job_arguments.with_current_copies(handler[0], args)
        except SomaError:
            return True
        return False

    text = f"{converted.text}, but that conversion fails"
    advice = "let the conversion handle those copies too, or let those runs finish first"
    return Difference(converted.table, Impact.MISREAD_DATA, text, advice=advice, affects=affects)


class RowCopies:
    """The conversion of stored values of any type. Raises SomaError if one fails."""

    def __init__(self, app: App, schema: Schema) -> None:
        self._types = schema.types
        cells = {x.cell.soma_path: x for x in app.migrations.cells} if app.migrations else {}
        self._records = {
            name: _RecordConversion(cells[source.cell], source, name)
            for name, source in schema.converted_records.items()
        }

    def current(self, declared: TypeName, value: Value) -> Value:
        """Return a stored value in which each copy of a row has the present form."""
        if not self._records:
            return value
        if type(value) is dict and declared.name in self._records:
            return self._records[declared.name].current(value)
        if type(value) is list and declared.name == "List":
            return [self.current(declared.item, item) for item in value]
        if type(value) is dict and declared.name == "Map":
            return {key: self.current(declared.item, item) for key, item in value.items()}
        for part in self._types.parts(declared.name):
            types = {field.stored: field.declared for field in part.fields}
            if type(value) is dict:
                return self._fields(types, value)
            if type(value) is Variant and types and part.stored == value.name:
                return value.with_payload(self._fields(types, value.payload))
        return value

    def _fields(self, types: dict[str, TypeName], fields: Value) -> dict[str, Value]:
        return {
            x: self.current(types[x], item) if x in types else item for x, item in fields.items()
        }


class _RecordConversion:
    """The conversions of the one slot whose rows have a record type.

    A copy has no stamp, so its form tells which of them it needs.
    """

    def __init__(self, cell: CellMigrations, source: SlotMigration, record: str) -> None:
        self._converter, self._record, self._slot = cell.converter, record, source.slot
        self._types = cell.converter.types.spec.types
        self._changes = TypeChanges(self._types, self._types)
        self._steps = [
            (number, step)
            for number, migration in cell.migrations.items()
            for step in migration.conversions
            if step.source == step.target == source.slot and not step.keyed
        ]

    def current(self, value: Value) -> Value:
        if self._is_exactly(self._record, value):
            return value
        # A field that an early migration removes may have been added again since.
        fitting = (at for at, (_, x) in enumerate(self._steps) if self._is_exactly(x.old, value))
        for number, step in self._steps[max(fitting, default=0) :]:
            if self._needs(step, value):
                value = self._converter.convert_row(number, step, None, {self._slot: value})
        if not self._fits(self._record, value):
            raise SomaError(f"no migration of '{self._slot}' converts this copy of a row")
        return value

    def _needs(self, step: ConversionSpec, value: Value) -> bool:
        if not self._fits(step.old, value):
            return False
        old, new = parse_type(step.old), parse_type(step.new)
        changes = self._changes.between(old, new, TypeChange(""), value)
        return any(change.needs_conversion for change in changes)

    def _fits(self, declared: str, value: Value) -> bool:
        """Return whether a value has a type, apart from constraints and further fields."""
        try:
            known = narrowed(self._types, parse_type(declared), value)
            self._converter.types.read(known, self._slot, declared)
        except SomaError:
            return False
        return True

    def _is_exactly(self, declared: str, value: Value) -> bool:
        fields = {name: item for name, item in value.items() if name != RECORD_MARK}
        has_others = narrowed(self._types, parse_type(declared), fields) != fields
        return not has_others and self._fits(declared, value)
