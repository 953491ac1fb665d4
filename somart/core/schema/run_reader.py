"""Reads the variables of the runs that other versions of the program have stored."""

from collections.abc import Iterable

from ..model import workflow_spec as w
from ..model.stored_types import StoredRecord, TypeName, parse_type
from ..validation.removed_fields import without_removed_fields
from ..values import Value
from .reshaping import Reshaping
from .row_copies import RowCopies
from .step_change import step_changes
lazy from ..validation.codecs import Codecs
lazy from .model import Schema


class RunReader:
    """Gives the runs in a `table` the types of a `schema`, without rewriting them."""

    def __init__(self, codecs: Codecs, copies: RowCopies, schema: Schema, table: str) -> None:
        self._codecs, self._schema, self._table = codecs, schema, table
        self._copies = copies
        row = schema.types.records[parse_type(schema.tables[table].type).row.name]
        self._declared = {field.stored: field.declared for field in row.fields}
        self._reshapings: dict[str, dict[str, Reshaping]] = {}
        """For each position of another version, the variables that have a shape."""

    def learn(self, versions: Iterable[Schema]) -> None:
        """Note the shapes that the variables have in some versions."""
        for old in versions:
            for change in step_changes(old, self._schema, self._table):
                reshapings = {name: change.reshaping(name) for name in change.was.shapes}
                self._reshapings[change.was.position] = reshapings

    def read(self, run: Value) -> Value:
        """Return the row of a run as this version would have stored it. Raises SomaError."""
        reshapings, row = self._reshapings.get(run[w.POSITION], {}), dict(run)
        for name, value in run.items():
            if name in reshapings:
                row[name] = reshapings[name].current(value, self)
            elif name in self._declared:
                row[name] = self.current(self._declared[name], value)
        return row

    def current(self, declared: TypeName, stored: Value) -> Value:
        """Return a stored value with its copies of rows converted, and without removed fields."""
        converted = self._copies.current(declared, stored)
        return without_removed_fields(self._codecs, declared, converted)

    def may_be_newer(self, record: StoredRecord, field: str) -> bool:
        return self._codecs.may_be_newer(record, field)
