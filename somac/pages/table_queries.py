"""The query of a table, from which its rows, count, totals, export and selection all come.

    table [search(name), filter(status), between(due), sort(name)] for p in parts { … }

becomes, in outline:

    let _matches = parts.values |> filter(p => _by_status == () || p.status == _by_status)
        |> filter(p => _by_due_from == () || p.due >= _by_due_from) |> … |> text_search(_q, "name")
    _matches |> sort_by(…, _dir)
"""

from collections.abc import Sequence
from functools import reduce
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .columns import QUANTITIES, Cells
from .controls import Controls
from .page_scope import PageScope
from .rows import RowSource
from .searches import Search
from .syntax import InvalidPage, builtin, choice, form_of, is_any_of, items, noted, pipe, texts

FILTERS, QUERY = "_filters", "_query"
"""The variables with the form of all filters of a page, and with its value."""
FILTER_FORMS = "_filter_forms"
"""The variable with the drawn filters of a page that has its own."""
ORDERS = ("asc", "desc")
_STATE = ("q", "page", "sort", "dir")
_LAST_PAGE = 100_000
_LONGEST_SEARCH = 100
_MINUTE = n.Duration(60_000, "1min")
_NO_SUCH_ORDER = "This table cannot be sorted in that way."
_NO_SUCH_PAGE = "There is no such page."
_INVALID = "Some of these values are not valid."


def _error_of(name: str) -> n.Expr:
    return s.field(s.field(s.field(FILTERS, "fields"), name), "error")


class PageQuery(NamedTuple):
    """The `record` with the state of a page's tables, and with its parameters that are filters."""

    record: n.TypeRef
    own_filters: Sequence[n.Param]
    names: Sequence[str]
    """The fields of the record."""

    @property
    def param(self) -> n.Param:
        return n.Param(FILTERS, form_of(self.record))

    @property
    def is_valid(self) -> n.Expr:
        """The test that no filter has an error. A form without any input has no value either."""
        tests: list[n.Expr] = [s.equal(s.field(FILTERS, "errors"), items(()))]
        tests += (s.is_absent(_error_of(name)) for name in self.names)
        return s.either(s.is_present(s.field(FILTERS, "value")), reduce(s.both, tests))

    def bindings(self) -> s.Lines:
        """Return the code that binds `QUERY` and the page's own filters, or rejects them."""
        return [s.require(self.is_valid, 422, s.text(_INVALID)), *self.bindings_or_defaults()]

    def bindings_or_defaults(self) -> s.Lines:
        """Return the `bindings` that let a page show the error of a filter at its control."""
        valid = s.binary(s.field(FILTERS, "value"), "??", s.record(self.record.name, {}))
        own = (n.Let(x.name, s.field(QUERY, x.name), span=x.span) for x in self.own_filters)
        return [s.let(QUERY, valid), *own]

    def after_error(self, only_filters: s.Lines) -> s.Lines:
        """Return the code that runs `only_filters` if an own filter has lost its value.

        After any error, all have their defaults, for which figures and buttons would be wrong.
        """
        fields = s.field(FILTERS, "fields")
        texts = (s.field(s.field(fields, param.name), "text") for param in self.own_filters)
        is_given = s.either(*(s.binary(text, "!=", s.text("")) for text in texts))
        has_forms = s.binary(FILTER_FORMS, "!=", items(()))  # the tables may be in an `if`
        lines = [s.require(has_forms, 422, s.text(_INVALID)), *only_filters]
        return [s.when(s.both(s.negated(self.is_valid), is_given), lines)]


class TableQuery:
    """The query of the table at `position` among those of a page. Raises InvalidPage."""

    def __init__(self, scope: PageScope, table: n.Table, position: int) -> None:
        self._scope = scope
        self.rows = rows = RowSource(
            scope.pages,
            table.rows,
            scope.variables,
            scope.page,
            search="(name)",
            filter="(status)",
            between="(due)",
            sort="(id desc, name)",
            count="",
            sum="(amount)",
            export="",
        )
        rows.prefix = f"t{position + 1}_" if position else ""
        self.cells = Cells.of_rows(scope, rows)
        written: Sequence[n.Node] = table.columns.statements
        self.columns = [item for item in written if isinstance(item, n.Column)]
        self.sorted = rows.named("sort")
        self._filtered = rows.named("filter", also=self.cells.states)
        self._ranges = rows.named("between", types=QUANTITIES)
        if rows.options.keys() & {"filter", "between", "sum"} and not rows.fields:
            message = "a filter or a total needs the type of the rows, and nothing declares it"
            raise InvalidPage(message, table.rows.source, "declare the result type of its handler")
        self._check_computed_columns()
        paths = rows.options.get("search")
        self.search = paths and Search(scope.pages, rows, scope.variables, paths)

    def _check_computed_columns(self) -> None:
        """Report the options that would use a stored field, while its column has another value."""
        cells = self.cells
        loose = cells.presents_field
        tests = {"sum": cells.is_exact, "sort": loose, "filter": loose, "between": loose}
        for word, agrees in tests.items():
            names = [name.value.partition(" ")[0] for name in self.rows.options.get(word, ())]
            for column in self.columns:
                if (name := cells.field_in(column)) in names and not agrees(column):
                    message = f"`{word}` uses the stored '{name}', but this column computes a value"
                    fix = 'give it its own heading, `"Label": …`, or list rows that have the value'
                    self._scope.pages.report(InvalidPage(message, column, fix))

    def local(self, name: str) -> str:
        """Return the variable with a value of this table."""
        return f"_{self.rows.prefix}{name}"

    def _wanted(self, name: str) -> str:
        """Return the variable with the value of a filter, whose field may have any name."""
        return self.local(f"by_{name}")

    # --- the address ---

    def _param(self, name: str, declared: n.TypeRef, default: n.Expr | None = None) -> n.Param:
        return n.Param(self.rows.prefix + name, declared, default)

    def _is_list(self, field: str) -> bool:
        return self.rows.field_type(field).name == s.LIST.name

    def _label(self, field: str) -> n.Str:
        return s.text(label_of(self.rows.fields.get(field) or n.Param(field, s.ANY)))

    def _filter(self, name: str, declared: n.TypeRef, label: n.Str) -> n.Param:
        return self._param(name, noted(s.optional(declared), "label", label))

    def filters(self) -> list[n.Param]:
        """Return the parameters of the address that select rows."""
        words = noted(s.STRING, "max_length", n.Int(_LONGEST_SEARCH))
        fields = [self._param("q", words, s.text(""))] if self.search else []
        for name in self._filtered:
            declared = s.STRING if name in self.cells.states else self.rows.field_type(name)
            wanted = s.item_of(declared) if self._is_list(name) else declared
            fields.append(self._filter(name, wanted, self._label(name)))
        for name in self._ranges:
            for end in ("From", "To"):
                declared = self.rows.field_type(name)
                fields.append(self._filter(f"{name}_{end.lower()}", declared, s.text(end)))
        return fields

    @property
    def default_order(self) -> str:
        is_reversed = self.sorted and self.rows.options["sort"][0].value.endswith(" desc")
        return ORDERS[1] if is_reversed else ORDERS[0]

    def fields(self) -> list[n.Param]:
        """Return the table's part of the page's query."""
        number = noted(noted(s.INT, "ge", n.Int(1)), "le", n.Int(_LAST_PAGE))
        fields = [*self.filters(), self._param("page", number, n.Int(1))]
        if self.sorted:
            fields.append(self._param("sort", s.STRING, s.text(self.sorted[0])))
            fields.append(self._param("dir", s.STRING, s.text(self.default_order)))
        return fields

    def form(self, own_filters: Sequence[n.Param]) -> tuple[s.Lines, list[n.Expr]]:
        """Return the code that prepares the form of the filters, and that form if there is one."""
        scope, prefix = self._scope, self.rows.prefix
        if not (fields := [*self.filters(), *own_filters]):
            return [], []
        carried = {param.name: param.name for param in scope.queried}
        controls = Controls(scope, f"{prefix}filter", scope.address(), carried, self.rows.holders)

        def control(name: str) -> n.Expr:
            member = s.field(s.field(FILTERS, "fields"), prefix + name)
            if name in self._filtered and name in self.cells.states:
                return self.cells.states[name].control(member)
            return controls.single(name, member)

        drawn = [*map(control, ["q", *self._filtered] if self.search else self._filtered)]
        for name in self._ranges:
            ends = control(f"{name}_from"), control(f"{name}_to")
            drawn.append(scope.pages.draw("between", self._label(name), *ends))
        drawn += (control(param.name) for param in own_filters)
        names = texts(field.name for field in fields)
        form = scope.pages.draw("filters", s.text(prefix), names, items(drawn))
        return [*controls.searches(), *controls.preparation()], [form]

    # --- the rows ---

    def bindings(self) -> s.Lines:
        """Return the code that gives each of the `fields` a variable."""
        lines: s.Lines = []
        for field in self.fields():
            name = field.name.removeprefix(self.rows.prefix)
            is_state = name in _STATE and name not in self._filtered
            variable = self.local(name) if is_state else self._wanted(name)
            lines.append(s.let(variable, s.field(QUERY, field.name)))
        for name in filter(self._is_time, self._ranges):
            # A time is entered and shown in minutes, so the range includes all of its last one.
            last = self._wanted(f"{name}_to")
            end = choice(s.is_absent(last), n.Unit(), s.binary(last, "+", _MINUTE))
            end_or_last = s.binary(s.field(n.Try(end), "value"), "??", last)  # in the year 9999
            lines.append(s.let(self._wanted(f"{name}_end"), end_or_last))
        return lines

    def _is_time(self, field: str) -> bool:
        return self.rows.field_type(field).name == "DateTime"

    def _narrowed(self, listed: n.Expr) -> n.Expr:
        """Return those of some rows that pass the filters and are within the ranges."""
        rows = self.rows
        tests: list[tuple[str, n.Expr]] = []
        for name in self._filtered:
            wanted, stored = self._wanted(name), self.cells.stored(name)
            is_list = self._is_list(name)
            fits = s.call("contains", stored, wanted) if is_list else s.equal(stored, wanted)
            tests.append((wanted, fits))
        for name in self._ranges:
            upper = ("<", "end") if self._is_time(name) else ("<=", "to")
            for op, end in ((">=", "from"), upper):
                bound, stored = self._wanted(f"{name}_{end}"), self.cells.stored(name)
                is_within: n.Expr = s.binary(stored, op, bound)
                if rows.field_type(name).optional:
                    is_within = s.both(s.is_present(stored), is_within)
                tests.append((bound, is_within))
        for variable, test in tests:
            listed = rows.where(listed, s.either(s.is_absent(variable), test))
        return listed

    def reading(self) -> s.Lines:
        """Return the code that binds all matches, after the `bindings`. They are read when used."""
        variable = self.local("matches")
        if not self.search:
            return [s.let(variable, self._narrowed(self.rows.query()))]
        words, hits = self.local("q"), self.local("found")
        lines, matches = self.search.indexed(words, hits, self._narrowed)
        return [*lines, s.let(variable, matches)]

    def matches_among(self, listed: n.Expr) -> n.Expr:
        """Return those of a few of the table's rows that match, after the `bindings`."""
        matches = self._narrowed(listed)
        return self.search.tested(matches, self.local("q")) if self.search else matches

    def page_check(self) -> n.Stmt:
        """Return the rejection of an invalid page number, which has no control for its error."""
        is_valid = s.is_absent(_error_of(f"{self.rows.prefix}page"))
        return s.require(is_valid, 404, s.text(_NO_SUCH_PAGE))

    def order_checks(self) -> s.Lines:
        allowed = ((self.local("sort"), self.sorted), (self.local("dir"), ORDERS))
        checks = (s.require(is_any_of(*x), 422, s.text(_NO_SUCH_ORDER)) for x in allowed)
        return [*checks] if self.sorted else []

    def ordered(self) -> n.Expr:
        """Return the matches in the order that the address has chosen."""
        if not self.sorted:
            return n.Name(self.local("matches"))
        *others, listed = map(self._sorted_by, self.sorted)
        for name, rows in reversed(list(zip(self.sorted, others, strict=False))):
            listed = choice(s.equal(self.local("sort"), s.text(name)), rows, listed)
        return listed

    def _sorted_by(self, field: str) -> n.Expr:
        """Sort by what a column shows. People expect names in the order of a dictionary."""
        rows, declared = self.rows, self.rows.field_type(field)
        is_plain = any(x.field == field and x.value is None for x in self.columns)
        shown = self.cells.looked_up(field) if is_plain else None
        if shown is None and declared.name == s.STRING.name:
            shown = rows.field(field)
        key: n.Expr = s.text(field)
        if shown is not None:
            if declared.optional or shown != rows.field(field):
                shown = s.binary(shown, "??", s.text(""))
            key = rows.function(builtin("collation_key", shown))
        return pipe(self.local("matches"), "sort_by", key, self.local("dir"))
