"""The controls of a form, which follow from the types and the names of its fields."""

from collections.abc import Mapping, Sequence

from ..frontend import nodes as n
from ..frontend.base import limits
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .declared_types import wire_name
from .lookups import LookupUse
from .page_scope import PageScope
from .syntax import VIEW, items, new_form, pipe

_LOOKUP = "_lookup"


class Controls:
    """The controls of one form. Its search boxes GET `address`, with `key` as their query.

    The `holders` are the slots that may store its fields. `currencies` has the code of each amount
    whose currency is a value that the form does not ask for.
    """

    def __init__(
        self,
        scope: PageScope,
        name: str,
        address: n.Expr,
        key: Mapping[str, s.Operand],
        holders: Sequence[n.Slot],
        currencies: Mapping[str, n.Expr] = frozendict(),
    ) -> None:
        self._holders, self._currencies = holders, currencies
        self._scope = scope
        self._name = name
        self._address, self._key = address, key
        self._lookups: dict[str, LookupUse] = {}
        self._blank_rows: s.Lines = []

    def of(
        self, fields: Mapping[str, n.Param], owner: n.Expr, path: str = "", depth: int = 0
    ) -> n.ListLit:
        """Return the controls for the `fields` of a record, whose form fields are in `owner`.

        `path` is the record's name in the form, or in the row that it is part of.
        """
        if depth > limits.RECORD_DEPTH:  # a later pass reports the recursion
            return items(())
        return items(self._control(field, owner, path, depth + 1) for field in fields.values())

    def _control(self, field: n.Param, owner: n.Expr, path: str, depth: int) -> n.Expr:
        pages = self._scope.pages
        member: n.Expr = s.field(owner, field.name)
        is_list = field.type.name == s.LIST.name
        record = s.item_of(field.type) if is_list else field.type
        inner = pages.types.fields(record)
        if depth == 1 and field.name in self._currencies:
            sign = s.call("to_string", s.call("display", self._currencies[field.name], VIEW))
            member = n.Update((member, s.text("currency_sign"), sign))
        if not inner:
            return self.single(field.name, member)
        label = s.text(label_of(field))
        path = f"{path}[{wire_name(field)}]" if path else wire_name(field)
        if not is_list:
            return pages.draw("group", label, self.of(inner, member, path, depth))
        row, blank = f"_row{depth}", f"_{self._name}_blank{len(self._blank_rows)}"
        self._blank_rows.append(s.let(blank, s.field(new_form(record, n.Unit()), "fields")))
        rows = pipe(member, "map", n.Lambda(row, self.of(inner, n.Name(row), "", depth)))
        return pages.draw(
            "rows", s.text(path), label, rows, self.of(inner, n.Name(blank), "", depth)
        )

    def single(self, name: str, member: n.Expr) -> n.Expr:
        """Return the control of a field that is no record."""
        pages = self._scope.pages
        lookup = self._scope.lookup(name, self._holders)
        if lookup is None:
            return pages.draw("control", member)
        self._lookups[name] = lookup
        query = s.map_of({**self._key, _LOOKUP: s.text(name)})
        source = pages.ui("address", self._address, query)
        chosen = lookup.chosen(pages.ui("keys_in", member))
        return pages.draw("lookup", member, self._choices(name), chosen, source)

    def errors(self, form: s.Operand) -> n.Expr:
        """Return a form's own errors. Rows in a conflict get the labels of the lookups so far."""
        errors, segments = s.field(form, "errors"), s.field(form, "error_segments")
        if not self._blank_rows:
            return errors
        pages = self._scope.pages
        chosen = {
            name: lookup.chosen(pages.ui("keys_among", segments, s.text(name)))
            for name, lookup in self._lookups.items()
        }
        return pages.draw("form_errors", errors, segments, s.map_of(chosen))

    @property
    def has_lookups(self) -> bool:
        """Whether the controls so far show stored rows as their choices."""
        return bool(self._lookups)

    def _choices(self, field: str) -> str:
        return f"_{self._name}_{field}_choices"

    def searches(self) -> s.Lines:
        """Return the code that responds to the search boxes of the controls so far."""
        wanted = s.method(s.field(self._scope.request, "query"), n.INDEX, s.text(_LOOKUP))
        words = self._scope.pages.draw("search_words")
        return [
            s.when(s.equal(wanted, s.text(name)), [s.returning(lookup.choices(words))])
            for name, lookup in self._lookups.items()
        ]

    def preparation(self) -> s.Lines:
        """Return the code that makes the first choices and the blank rows, once for the form."""
        lookups = self._lookups.items()
        choices = (s.let(self._choices(name), use.choices(s.text(""))) for name, use in lookups)
        return [*choices, *self._blank_rows]
