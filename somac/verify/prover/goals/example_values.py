"""Reads the rows, the arguments and the caller of an example from the solver's model."""

from collections.abc import Collection, Iterator, Sequence
from decimal import Decimal
from fractions import Fraction

from ..invariants.descriptions import Model
from ..limits import LONGEST_INPUT
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.finite_sums import keys_of_table, positions_in
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..memory_model.values import Value
from ..results import ANY_VALUE, Example, ExampleRow, ExampleVariant
from ..smt import terms as t
from ..smt.terms import ITEM, Path, Symbol, Term
from ..symbolic.execution import stored_row
from ..symbolic.functions import key_number
from ..symbolic.keys import components
from ..symbolic.steps import Step

_POSITION = t.variable("example position")


class _Parts:
    """A symbolic value with those of its fields and items that lie on some `paths`."""

    def __init__(self, value: Value, paths: Collection[Path], path: Path = ()) -> None:
        self.value = value
        self.fields: dict[str, _Parts] = {}
        self.items: list[tuple[Term, _Parts]] = []
        steps = sorted({other[len(path)] for other in paths if other[:-1] == path and other})
        if value.may_be(v.MAP, v.VARIANT):
            for step in (step for step in steps if step != ITEM):
                self.fields[step[1:]] = _Parts(value.field(step[1:]), paths, (*path, step))
        if value.may_be(v.LIST):
            for key in positions_in(value.member(_POSITION), _POSITION):
                item = value.item(key) if ITEM in steps else v.NOTHING  # It may be a List again.
                self.items.append((value.member(key), _Parts(item, paths, (*path, ITEM))))

    def drop_absent_fields(self) -> None:
        """Forget the fields that the value's type lacks, whose paths belong to other values."""
        self.fields = {name: x for name, x in self.fields.items() if x.value.may_be(*v.PRESENT)}
        for inner in (*self.fields.values(), *(item for _, item in self.items)):
            inner.drop_absent_fields()

    def terms(self) -> Iterator[Term]:
        value = self.value
        yield from (*value.cases.values(), value.number, value.atom, value.truth, value.size)
        for field in self.fields.values():
            yield from field.terms()
        for member, item in self.items:
            yield member
            yield from item.terms()


class ExampleValues:
    """The values of one example. The script must name its `terms` before it is solved."""

    def __init__(self, context: Context, step: Step, formulas: Sequence[Term]) -> None:
        self._context, self._step = context, step
        self._symbols: set[Symbol] = {x.data for x in t.subterms(formulas) if x.op == "apply"}
        self._rows: list[tuple[Table, Term, _Parts]] = []
        for table in (context.tables.by_name[name] for name in t.tables_of(*formulas)):
            if table.kind in ("slot", "machine"):
                paths = _with_parents(x.path for x in self._symbols if x.name == table.name)
                for key in keys_of_table(table.name):
                    row = stored_row(context.types, BEFORE, table, key)
                    self._rows.append((table, key, _Parts(row, paths)))
        # The arguments of a job are the fields of its row.
        parts = [x for x in self._symbols if x.part]  # The path of another symbol names no field.
        paths = _with_parents(x.path[first:] for x in parts for first in (0, 1))
        self._args = [_Parts(arg, paths) for arg in step.args]
        if step.is_call:
            for arg in self._args:
                arg.drop_absent_fields()
        caller = step.run.caller
        request = caller.request if caller else v.NULL
        self._caller = _Parts(request, {(".user",), (".roles",), (".roles", ITEM)})
        self._is_system = caller.is_system if caller else t.TRUE
        self.terms = [term for term in self._terms() if not term.height]

    def _terms(self) -> Iterator[Term]:
        yield self._is_system
        for parts in (self._caller, *self._args):
            yield from parts.terms()
        for table, key, row in self._rows:
            yield from (BEFORE.has(table.name, key), *_key_parts(table, key), *row.terms())

    def example(self, model: Model) -> Example:
        rows = []
        for table, key, row in self._rows:
            if model.value(BEFORE.has(table.name, key)):
                parts = [model.value(part) for part in _key_parts(table, key)]
                visible = parts if table.components else parts[0]
                label = self._context.tables.label(table)
                rows.append(ExampleRow(*label, visible, self._read(row, model)))
        assert self._step.body is not None
        return Example(
            tuple(rows),
            self._step.body.cell.name,
            self._step.name,
            tuple(self._read(arg, model) for arg in self._args),
            None if model.value(self._is_system) else self._read(self._caller, model),
            is_job=not self._step.is_call,
        )

    def _matters(self, term: Term, model: Model) -> bool:
        """Return whether the formulas say anything about a term. If not, its value is junk."""
        symbols = (x.data for x in t.subterms([term]) if x.op == "apply" and x.data.part)
        return model.knows(term) and (
            term.op == "constant" or not self._symbols.isdisjoint(symbols)
        )

    def _read(self, parts: _Parts, model: Model) -> object:
        """Return a value, with `ANY_VALUE` for each part that does not matter."""
        value = parts.value
        tests = {kind: test for kind, test in value.cases.items() if model.knows(test)}
        kind = next((kind for kind, test in tests.items() if model.value(test)), None)
        if kind == v.UNIT:
            return None if self._matters(tests[kind], model) else ANY_VALUE
        if kind == v.LIST:
            return self._read_list(parts, model)
        fields = {name: self._read(field, model) for name, field in parts.fields.items()}
        if kind == v.MAP:
            return fields
        contents = {v.BOOL: value.truth, v.STRING: value.atom, v.VARIANT: value.atom}
        content = contents.get(kind or "", value.number)
        if kind in (None, v.OTHER) or not self._matters(content, model):
            return ANY_VALUE
        scalar = model.value(content)
        if kind == v.VARIANT:
            info = self._context.program.variants.get(str(scalar))
            return ExampleVariant(info.type_name, info.decl.name, fields) if info else ANY_VALUE
        if isinstance(scalar, Fraction):
            exact = Decimal(scalar.numerator) / scalar.denominator
            return {v.INT: int(exact), v.FLOAT: float(exact)}.get(kind or "", exact)
        return scalar

    def _read_list(self, parts: _Parts, model: Model) -> object:
        members = [(member, item) for member, item in parts.items if self._matters(member, model)]
        if members:
            return [self._read(item, model) for member, item in members if model.value(member)]
        if self._matters(parts.value.size, model):
            return [ANY_VALUE] * min(int(str(model.value(parts.value.size))), LONGEST_INPUT)
        return ANY_VALUE


def _key_parts(table: Table, key: Term) -> list[Term]:
    if table.components:
        return components(table.components, key)
    return [key_number(key) if table.has_int_keys else key]


def _with_parents(paths: Iterator[Path]) -> set[Path]:
    return {path[:length] for path in paths for length in range(len(path) + 1)}
