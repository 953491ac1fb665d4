"""Lowers `selected`, the keys of the rows of a table that a user has ticked.

    button "Remind" Billing.remind(selected)

    GET  /invoices/-/remind?_selected=7&_selected=9&_query=…    or `_all=1`: the confirmation
    POST /invoices/-/remind?_query=…                            with the keys in its body

`_query` has the table's filters as JSON. Both routes reject a key whose row does not match them.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import cast

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.syntax.shorthands import type_value, with_failures
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import InvalidPage, builtin, choice, interpolated, is_any_of, items, names_in, pipe
from .table_queries import QUERY, PageQuery, TableQuery

SELECTED = "selected"
KEYS_FIELD = n.Param("_selected", s.list_of(s.STRING), items(()))
"""The field of the confirmation's form that has the keys."""
NAMED_MESSAGE = "_named_message"
"""The variable with the message of a rejection, after the name of its row."""
_MOST_KEYS = 1000
"""One transaction handles them all, and a form has at most 10,000 fields."""
_MOST_NAMED = 10
_TEXTS, _KEY, _CHOSEN = "_texts", "_key", "_chosen"
_OUTCOME, _MESSAGES, _POSITION = "_outcome", "_messages", "_position"
_STATUSES_OF_ROWS = (403, 404, 409, 422)
_HAS_CHANGED = "The selected rows have changed. Select them again."


def takes_selection(scope: PageScope, button: n.Button, row: str) -> bool:
    """Return whether a button passes `selected`, and nothing else has that name."""
    is_declared = SELECTED in (*scope.variables, row) or scope.pages.types.slot(
        n.Name(SELECTED), {}
    )
    return not is_declared and any(n.Name(SELECTED) in walk(arg) for arg in button.args)


class Selection:
    """The ticked rows of a table. Raises InvalidPage."""

    def __init__(self, scope: PageScope, query: TableQuery, state: PageQuery) -> None:
        self._scope, self._query, self._state = scope, query, state
        self._pages, self.rows = scope.pages, query.rows
        self._key_type = query.rows.single_key("a selection")

    def validate(self, button: n.Button) -> None:
        if self.rows.row in names_in([button]):
            message = f"a button for the selected rows cannot use the row '{self.rows.row}'"
            raise InvalidPage(message, button, "let its route look up each of the keys")

    def bar(self, buttons: s.Operand, count: s.Operand) -> n.Expr:
        """Return the form that sends the ticked keys to one of some buttons."""
        values = s.map_of({QUERY: builtin("to_json", QUERY)})
        if own := {param.name: param.name for param in self._scope.queried}:
            sent = builtin("from_json", builtin("to_json", s.map_of(own)))  # with wire names
            values = n.Update((sent, *values.args))
        content = s.binary(items([self._pages.ui("hidden", values)]), "+", buttons)
        offered = choice(s.binary(count, "<=", n.Int(_MOST_KEYS)), count, n.Unit())
        return self._pages.draw("selection", s.text(self.rows.prefix), content, offered)

    def _parameter(self, name: str) -> n.Expr:
        return s.method(s.field(self._scope.request, "query"), n.INDEX, s.text(name))

    @property
    def carried(self) -> dict[str, s.Operand]:
        """What the addresses of the confirmation's form must have."""
        return {QUERY: self._parameter(QUERY)}

    @property
    def sample(self) -> dict[str, s.Operand]:
        """A selection that lets the form's search boxes pass the same checks as the form."""
        return {KEYS_FIELD.name: pipe(_TEXTS, "first")}

    def hidden_keys(self) -> n.Expr:
        return self._pages.ui("hidden", s.map_of({KEYS_FIELD.name: _TEXTS}))

    def summary(self) -> n.Expr:
        """Return the number of the selected rows, and the first column of the first ones."""
        labels: list[n.Expr] = [s.text("Selected")]
        values: list[n.Expr] = [builtin("len", SELECTED)]
        for column in self._query.columns[:1]:
            labels.append(self._query.cells.label(column))
            values.append(self._names(_CHOSEN))
        return self._pages.draw("show", items(labels), items(values))

    def _names(self, rows: str) -> n.Expr:
        """Return the first column of the first rows in a variable."""
        name = self.rows.function(self._query.cells.text(self._query.columns[0]))
        names = pipe(
            pipe(pipe(rows, "take", n.Int(_MOST_NAMED)), "map", name), "join", s.text(", ")
        )
        has_more = s.binary(builtin("len", rows), ">", n.Int(_MOST_NAMED))
        return s.binary(names, "+", choice(has_more, s.text(", …"), s.text("")))

    def _about(self, rows: n.Expr, message: n.Expr) -> n.Expr:
        """Return a message that begins with the names of some rows, if they have any."""
        if not self._query.columns:
            return message
        parts = items([self._names("_named"), message])
        has_text = n.Lambda("_part", s.binary("_part", "!=", s.text("")))
        joined = pipe(pipe(parts, "filter", has_text), "join", s.text(": "))
        return n.Match(rows, (n.Arm((n.Binding("_named"),), None, joined),))

    # --- the call ---

    def call(self, result: str, call: n.Call, inputs: Sequence[str]) -> s.Lines:
        """Return the code that binds the `result` of a route, or names the row that it rejects."""
        status, field = s.field(_OUTCOME, "status"), s.field(_OUTCOME, "field")
        rejections: s.Lines = [
            s.require(s.binary(status, "!=", n.Int(code)), code, n.Name(NAMED_MESSAGE))
            for code in _STATUSES_OF_ROWS
        ]
        needs_name: n.Expr = builtin("contains", items(map(n.Int, _STATUSES_OF_ROWS)), status)
        if inputs:  # the error of an input stays at its control
            needs_name = s.both(needs_name, s.negated(is_any_of(field, inputs)))
        return [
            s.let(_OUTCOME, n.Try(call)),
            s.when(needs_name, self.naming(call, _OUTCOME, rejections)),
            s.let(result, n.Propagate(n.Name(_OUTCOME))),
        ]

    def naming(self, call: n.Call, outcome: str, rejections: s.Lines) -> s.Lines:
        """Return the code that runs `rejections` with `NAMED_MESSAGE`, if a row is at fault.

        It repeats a `call` whose `outcome` is a failure, without any row and then with each row
        alone. The first row that gets the same message is named, unless no attempt succeeds: then
        the caller or the form is at fault. The request must fail anyway, to undo the attempts.
        """

        def with_other_keys(node: n.Node) -> n.Node:
            return n.Name("_keys") if node == n.Name(SELECTED) else replace(node)

        rows, message = self.rows, s.field(outcome, "message")
        alone = pipe(_CHOSEN, "map", rows.function(items([rows.field(rows.keys[0])])))
        attempt = n.Lambda("_keys", s.field(n.Try(rewrite(call, with_other_keys)), "message"))
        has_succeeded = builtin("contains", _MESSAGES, s.text(""))
        is_of_row = s.both(has_succeeded, s.binary(_POSITION, ">", n.Int(0)))
        rejected = pipe(pipe(_CHOSEN, "drop", s.binary(_POSITION, "-", n.Int(1))), "take", n.Int(1))
        return [
            s.let(_MESSAGES, pipe(s.binary(items([items(())]), "+", alone), "map", attempt)),
            s.let(_POSITION, builtin("index_of", _MESSAGES, message)),
            s.when(is_of_row, [s.let(NAMED_MESSAGE, self._about(rejected, message)), *rejections]),
        ]

    # --- the keys ---

    def asked(self, form: str) -> s.Lines:
        """Return the code that binds `selected` for the confirmation or its rejected `form`."""
        rows, query = self.rows, self._query
        as_text = rows.function(builtin("to_string", rows.field(rows.keys[0])))
        matches = pipe(query.local("matches"), "take", n.Int(_MOST_KEYS + 1))
        every = s.block([*query.reading(), s.do(pipe(matches, "map", as_text))])
        given = s.binary(self._parameter(KEYS_FIELD.name), "??", items(()))
        ticked = pipe(
            pipe(items([given]), "flatten"), "map", n.Lambda(_KEY, builtin("to_string", _KEY))
        )
        first = n.If(s.is_present(self._parameter("_all")), every, s.block([s.do(ticked)]), True)
        return self._binding(choice(s.is_present(form), _keys_in(form), first))

    def posted(self, form: str) -> s.Lines:
        """Return the code that binds `selected` to the keys in the `form` of a post."""
        return self._binding(_keys_in(form))

    def _binding(self, keys: n.Expr) -> s.Lines:
        scope, rows, ui = self._scope, self.rows, self._pages.ui
        text = builtin("to_string", s.binary(self._parameter(QUERY), "??", s.text("{}")))
        state = builtin("from_json", text, type_value(self._state.record))
        back = ui("back", scope.request, scope.address())
        nothing = builtin("with_notice", back, s.text("Nothing is selected."))
        limit = s.field("_selection", "limit")  # Soma's catalogue has the placeholder `{limit}`
        is_few = s.binary(builtin("len", _TEXTS), "<=", limit)
        too_many = interpolated(["Select at most ", limit, " rows."])
        parsed = pipe(_TEXTS, "map", n.Lambda(_KEY, self._parsed()))
        chosen_keys = pipe(_CHOSEN, "map", rows.function(rows.field(rows.keys[0])))
        is_same = s.equal(builtin("sort", "_chosen_keys"), builtin("sort", SELECTED))
        is_chosen = builtin("contains", "_chosen_keys", rows.field(rows.keys[0]))
        changed = rows.where(self._listed(), s.negated(is_chosen))
        return [
            s.let(QUERY, state),
            *self._query.bindings(),
            s.let(_TEXTS, keys, s.list_of(s.STRING)),
            s.when(s.equal(_TEXTS, items(())), [s.returning(nothing)]),
            s.let("_selection", s.map_of({"limit": n.Int(_MOST_KEYS)})),
            s.require(is_few, 422, too_many),
            s.let(SELECTED, builtin("distinct", parsed), s.list_of(self._key_type)),
            s.let(_CHOSEN, self._query.matches_among(self._listed())),
            s.let("_chosen_keys", chosen_keys),
            s.require(is_same, 409, self._about(changed, s.text(_HAS_CHANGED))),
        ]

    def _parsed(self) -> n.Expr:
        if self._key_type == s.STRING:
            return n.Name(_KEY)
        return _or_changed(
            s.field(n.Try(builtin(f"to_{self._key_type.name.lower()}", _KEY)), "value")
        )

    def _listed(self) -> n.Expr:
        """Return the table's rows with the selected keys, whatever its filters are."""
        rows = self.rows
        if not rows.has_key_of_slot:
            return rows.where(rows.query(), builtin("contains", SELECTED, rows.field(rows.keys[0])))
        stored = _or_changed(rows.stored(n.Name(_KEY)))
        return rows.query(pipe(SELECTED, "map", n.Lambda(_KEY, stored)))


def _keys_in(form: str) -> n.Expr:
    return s.field(s.field(s.field(form, "fields"), KEYS_FIELD.name), "texts")


def _or_changed(value: n.Expr) -> n.Expr:
    """Return `value ?? fail(…)`, which does not tell a hidden row from one that does not match."""
    failure = with_failures(s.call("fail", n.Int(409), s.text(_HAS_CHANGED)))
    return cast("n.Expr", with_failures(s.binary(value, "??", cast("n.Expr", failure))))
