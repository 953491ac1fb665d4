"""Lowers a button to its markup, and to the routes that show and receive its form.

    button "Edit" Parts.edit_part(org, p.id) from p

in a table of the page `/parts` becomes a link, and:

    GET  /parts/-/edit_part?row_id=7    the way to the button, and then the form
    POST /parts/-/edit_part?row_id=7    the way to the button, `Parts.edit_part(…)`, a redirect

The way is all that the page computes and tests before it shows the button.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce
from itertools import takewhile
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.wire_notes import currency_field
from ..resolve.annotations.access_control import PUBLIC, ROLE, SIGNED, USER
from ..resolve.annotations.rate_limits import LIMITS_OF, argument_keys, has_rate_limits
from ..resolve.annotations.routes import EFFECTS, MAX_BODY, REJECTED_TO, status_of
from ..workflows import syntax as s
from .columns import Cells
from .controls import Controls
from .declared_types import whole
from .later_checks import IS_REFUSED
from .page_scope import PageScope, plain_param, queried
from .rows import RowSource
from .shown_values import ARGUMENTS, arguments_digest, stored_part
from .statements import branch_of, with_discards
from .syntax import (
    VIEW,
    InvalidPage,
    annotated,
    annotations_of,
    choice,
    form_of,
    is_any_of,
    items,
    keyword_span,
    names_in,
    new_form,
    options_of,
    placed,
    texts,
)
from .targets import VALUE, Target

_FORM, _RESULT = "_form", "result"
_OUTCOME = "opening_outcome"
_GUARDS = (USER, ROLE, SIGNED)
_CREATED = 201
_ROW_IS_GONE = "This no longer exists."
_BUTTON_IS_GONE = "This is no longer possible."
_HAS_CHANGED = "This has changed since the page was loaded. Check it, and try again."


class LoweredButton:
    """A button or a form of a page, in a row of `rows` or not. Raises InvalidPage.

    `name` is the last segment of its address. Creating it adds its routes.
    """

    def __init__(
        self, scope: PageScope, button: n.Button, name: str, rows: RowSource | None
    ) -> None:
        self._scope, self._button, self._rows = scope, button, rows
        self._pages = scope.pages
        self._target = Target(scope.pages, button, scope.request)
        self.name = name
        self._suffix = f"/-/{name}"
        self._options = options_of(
            button.options, confirm='("Delete it?")', notice='("Sent.")', fragment="(token)"
        )
        self._keys = {f"row_{x}": kind for x, kind in (rows.key_types() if rows else {}).items()}
        self._validate()
        fixed = map(rows.field, rows.keys) if rows else ()
        self._currencies = dict(self._fixed_currencies())
        shown = [*self._target.arguments, *self._currencies.values()]
        self._digest = arguments_digest(scope, shown, fixed)
        self._record = self._add_record()
        self._is_deletion = self._target.handler.routes[0].method == "DELETE"
        is_confirmed = self._is_deletion or "confirm" in self._options
        self._has_page = bool(self._record or is_confirmed or button.is_form)
        self._add_post(self._add_page() if self._has_page else scope.error_handler)

    def _validate(self) -> None:
        button, inputs = self._button, self._target.inputs
        if button.is_form and self._rows:
            raise InvalidPage("a table has no room for a form", button, "write `button`")
        if button.row and not inputs:
            fix = "leave out the arguments that the user is to enter, or remove `from`"
            raise InvalidPage("`from` fills a form, and this call has no inputs", button.row, fix)
        if "notice" in self._options and (button.address or not self._options["notice"]):
            fix = 'write `notice("Saved.")`, without `to`'
            raise InvalidPage("a notice is a string that the same page shows", button, fix)
        for name in self._options.get("fragment", ()):
            if name.value not in inputs:
                fix = f"the fields are {', '.join(inputs)}"
                raise InvalidPage(f"the form has no field '{name.value}'", name, fix)
        if "bypass_policies" in self._scope.page.annotations:
            message = "a page with buttons cannot have `bypass_policies`"
            raise InvalidPage(message, button, "move that annotation to a helper of the page")

    def _fixed_currencies(self) -> Iterator[tuple[str, n.Expr]]:
        """Yield each amount that the form asks for without its `currency(field)`, and that code."""
        types, target, row = self._pages.types, self._target, self._button.row
        own = {self._rows.row: self._rows.type} if self._rows else {}
        stored = types.fields(types.of(row, self._scope.variables | own)) if row else {}
        given = {**entries for entries in (target.given, *target.partial.values())}
        for name, field in target.inputs.items():
            notes = (*x.type.constraints for x in (field, stored.get(name, field)))
            code = next(filter(None, map(currency_field, notes)), None)
            if code in given:
                yield name, given[code]
            elif row and code in stored and code not in target.inputs:
                yield name, s.field(row, code)

    def _add_record(self) -> n.TypeRef | None:
        if param := self._target.record:
            return s.plain(whole(param.type))
        if not self._target.inputs:
            return None
        words, fields = f"{self._target.handler.name}_input", self._target.inputs.values()
        return self._pages.output.add_record(words, fields, keyword_span(self._button))

    # --- on the page ---

    def markup(self) -> n.Expr:
        """Return a List with the button, which is empty for a user who lacks the route's role."""
        shown = items([self._link(self._obstacle())])
        return placed(self._for_roles(shown), keyword_span(self._button))

    def form_in_place(self) -> tuple[s.Lines, n.Expr]:
        """Return the code that prepares the form on the page, and then a List like `markup`."""
        variable = f"_{self.name}_form"
        controls = self._controls()
        form = self._form(variable, controls)
        lines = controls.preparation()
        if self._record:
            lines.insert(0, s.let(variable, self._new_form()))
        if (obstacle := self._obstacle()) is not None:
            lines.append(s.let(name := f"_{self.name}_obstacle", obstacle))
            form = choice(s.is_absent(name), form, self._link(n.Name(name)))
        if (is_anonymous := self._lacks_login()) is not None:
            form = choice(is_anonymous, self._link(None), form)
        return lines, self._for_roles(items([form]))

    def notice(self) -> list[n.Expr]:
        is_done = s.equal(s.field(VIEW, "done"), s.text(self.name))
        shown = (self._pages.draw("notice", text) for text in self._options.get("notice", ()))
        return [choice(is_done, notice, n.Unit()) for notice in shown]

    def _link(self, obstacle: n.Expr | None) -> n.Expr:
        key = {param.name: s.expr(param.name) for param in self._scope.queried}
        if self._rows:
            key |= zip(self._keys, map(self._rows.field, self._rows.keys), strict=True)
        if self._digest:
            key[ARGUMENTS] = self._digest
        args: list[n.Expr] = [self._button.text, self._scope.address(self._suffix), s.map_of(key)]
        kind = "button" if self._has_page else "post_button"
        return self._pages.draw(kind, *args, *filter(None, [obstacle]))

    def _obstacle(self) -> n.Expr | None:
        """Return the message with which the route would reject this caller, or `()`."""
        if (opening := self._target.opening(shows_row=self._button.is_form)) is None:
            return None
        obstacle, is_anonymous = self._refusal(opening), self._lacks_login()
        return obstacle if is_anonymous is None else choice(is_anonymous, n.Unit(), obstacle)

    def _refusal(self, opening: n.Call) -> n.Expr:
        """Return the message of a rejection, or `()`."""
        is_rejected = s.both(s.is_present(s.field(_OUTCOME, "error")), _is_no_fault())
        is_secret = self._target.has_secret_messages
        message = s.text(IS_REFUSED) if is_secret else s.field(_OUTCOME, "message")
        arm = n.Arm((n.Binding(_OUTCOME),), None, choice(is_rejected, message, n.Unit()))
        return n.Match(n.Try(opening), (arm,))

    def _lacks_login(self) -> n.Expr | None:
        """Return the test for an anonymous caller, if only the page admits one."""
        is_open = not annotations_of(self._scope.page, USER, ROLE)
        if is_open and annotations_of(self._target.handler, USER):
            return s.is_absent(s.field(self._scope.request, "user"))
        return None

    def _opening_checks(self) -> s.Lines:
        """Return the code that keeps a form from a caller whom its route would reject."""
        if (opening := self._target.opening()) is None:
            return []
        message: n.Expr = s.text(IS_REFUSED)
        if not self._target.has_secret_messages:
            message = choice(_is_no_fault(), s.field(_OUTCOME, "message"), message)
        has_failed = s.is_present(s.field(_OUTCOME, "error"))
        return [s.let(_OUTCOME, n.Try(opening)), s.when(has_failed, [s.reject(403, message)])]

    def _for_roles(self, shown: n.Expr) -> n.Expr:
        roles = s.field(self._scope.request, "roles")
        tests: list[n.Expr] = [
            s.call("any", roles, n.Lambda("_role", is_any_of("_role", note.names)))
            for note in annotations_of(self._target.handler, ROLE)
        ]
        return choice(reduce(s.both, tests), shown, items(())) if tests else shown

    # --- the form ---

    def _new_form(self) -> n.Call:
        assert self._record is not None
        return new_form(self._record, self._button.row or n.Unit())

    def _query(self) -> dict[str, s.Operand]:
        return {name: name for name in (*(x.name for x in self._scope.queried), *self._keys)}

    def _controls(self) -> Controls:
        address = self._scope.address(self._suffix)
        holders = self._target.written_slots
        return Controls(self._scope, self.name, address, self._query(), holders, self._currencies)

    def _form(self, variable: str, controls: Controls) -> n.Expr:
        """Return the markup of the form that is in `variable`."""
        scope, draw, is_in_place = self._scope, self._pages.draw, self._button.is_form
        address, query = scope.address(self._suffix), self._query()
        if self._digest:
            query[ARGUMENTS] = self._pages.ui("shown_digest", scope.request, self._digest)
        action = self._pages.ui("address", address, s.map_of(query)) if query else address
        drawn = controls.of(self._target.inputs, s.field(variable, "fields"))
        question = (draw("text", text) for text in self._options.get("confirm", ()))
        fragment = [name.value for name in self._options.get("fragment", ())]
        options: list[n.Expr] = [n.Bool(self._is_deletion), texts(fragment)]
        return draw(
            "form",
            controls.errors(variable) if self._record else items(()),
            s.call("hidden_fields", *([variable] if self._record else [])),
            items([*question, *drawn.items]),
            self._button.text if is_in_place or not self._is_saved() else s.text("Save"),
            action,
            n.Unit() if is_in_place else draw("place", scope.address(), self._anchor()),
            *(options if self._is_deletion or fragment else ()),
        )

    def _is_saved(self) -> bool:
        """Return whether the button's text, such as "Edit" or "New part", only opens the form."""
        creates = status_of(self._target.handler) == _CREATED
        return bool(self._record and (self._button.row or creates))

    def _anchor(self) -> n.Expr:
        return self._rows.anchor(with_prefix=True) if self._rows else s.text("")

    def _add_page(self) -> n.Annotation:
        """Add the route that shows the form alone. Return the annotation for its rejections."""
        scope = self._scope
        controls = self._controls()
        form = self._form("_filled", controls)
        lines = [*controls.searches(), *controls.preparation()]
        title, links = self._surroundings()
        parts = items([*self._subject(), form, *links])
        lines.append(s.returning(self._pages.draw("page", title, parts)))
        if self._record:
            lines.insert(0, s.let("_filled", s.binary(_FORM, "??", self._new_form())))
        checks = self._opening_checks()
        shows_more = controls.has_lookups or self._currencies or "confirm" in self._options
        if checks and self._record and not shows_more:
            checks = [s.when(s.is_absent(_FORM), checks)]  # once rejected, it has only typed text
        body = self._with_way([scope.view()], [*checks, *lines])
        redraw = scope.error_handler
        if self._record:
            keys = (n.Param(name, kind) for name, kind in self._keys.items())
            sent = n.Param(_FORM, s.optional(form_of(self._record)))
            params = (*map(plain_param, scope.params), *keys, sent)
            name = self._add(n.Handler("_" + self._handler_name("form"), params, (), s.block(body)))
            body = [s.do(s.call(name, *(param.name for param in params[:-1]), n.Unit()))]
            redraw = n.Annotation(REJECTED_TO, (name,))
        self._add(scope.with_error_page(self._route("GET", [], body)))
        return redraw

    def _surroundings(self) -> tuple[n.Expr, list[n.Expr]]:
        """Return the heading above a form and the markup right below it, for its rejection."""
        parts: Sequence[Any] = self._scope.page.body.statements
        at = next((at for at, part in enumerate(parts) if part is self._button), None)
        if at is None or not self._button.is_form:
            return self._button.text, []
        headings = [part.value for part in parts[:at] if isinstance(part, n.Heading)]
        title = s.call("to_string", headings[-1]) if headings else self._button.text
        below = takewhile(lambda part: isinstance(part, n.ExprStmt), parts[at + 1 :])
        return title, [part.value for part in below]

    def _subject(self) -> list[n.Expr]:
        """Return what tells the user which row a form is about, unless its fields do."""
        if self._rows is None:
            before = takewhile(lambda x: not self._is_in(x), self._scope.page.body.statements)
            titles = [x.value for x in before if isinstance(x, n.Heading) and x.is_title]
            names = (s.call("to_string", x) for x in titles[-1:] if names_in([x]))
            return [] if self._button.is_form else [self._pages.draw("text", x) for x in names]
        cells = Cells(self._scope, self._rows.name, self._rows.type, self._rows.holders)
        first = [x for x in walk(self._table().columns) if isinstance(x, n.Column)][:1]
        return [cells.shown([x]) for x in first if x.field not in self._target.inputs]

    def _table(self) -> n.Table:
        tables = (node for node in walk(self._scope.page) if isinstance(node, n.Table))
        return next(table for table in tables if self._is_in(table))

    # --- the post ---

    def _add_post(self, redraw: n.Annotation) -> None:
        scope, button, ui = self._scope, self._button, self._pages.ui
        lines: s.Lines = []
        if self._digest:
            has_changed = ui("has_changed", scope.request, self._digest)
            lines.append(s.when(has_changed, [s.reject(409, s.text(_HAS_CHANGED))]))
        if self._record:
            row = button.row and stored_part(scope, button.row)
            if row and (opening := self._target.opening()):
                lines.append(s.do(opening))  # a conflict would show the stored values
            bound = s.call("bind_form", _FORM, row or n.Unit(), VIEW)
            lines.append(s.let(VALUE, n.Propagate(bound)))
        lines.append(s.let(_RESULT, self._target.call()))
        if button.address:
            redirect = s.call("redirect", button.address, scope.address(), n.Int(303))
        else:
            done = s.text(self.name if "notice" in self._options else "")
            redirect = ui("back", scope.request, scope.address(), self._anchor(), done)
        lines.append(s.returning(s.call("redirect_after", _RESULT, redirect)))
        form = [n.Param(_FORM, form_of(self._record))] if self._record else []
        way = self._with_way([], lines)
        first = scope.view() if VIEW in names_in(way) else s.do(scope.frame)
        post = self._route("POST", form, [*with_discards([first], frozenset([VIEW])), *way])
        copied = annotations_of(self._target.handler, MAX_BODY, EFFECTS)
        post = annotated(post, [*copied, *self._target_limits(), redraw])
        self._add(replace(post, page_role=n.BUTTON_POST))

    def _target_limits(self) -> list[n.Annotation]:
        """Return the annotation by which the post counts as a request to the route."""
        target = self._target
        if not has_rate_limits(target.cell, target.handler):
            return []
        sources = (f"{key} = {self._source_of(key)}" for key in argument_keys(target.handler))
        return [n.Annotation(LIMITS_OF, (target.name, *sources))]

    def _source_of(self, key: str) -> str:
        """Return where the post has a key of a limit. It is counted before any code runs."""
        target = self._target
        name, _, path = key.partition(".")
        value = target.given.get(name)
        if name in target.partial:
            name, _, path = path.partition(".")
            value = target.partial[key.partition(".")[0]].get(name)
        sources = {s.expr(param.name): param.name for param in self._scope.params}
        if self._rows:
            sources |= zip(map(self._rows.field, self._rows.keys), self._keys, strict=True)
        source = f"{_FORM}.value.{name}" if value is None else sources.get(value)
        if source is None or (value is None and self._button.row):
            message = f"'{target.name}' has a rate limit by '{key}', which this button computes"
            fix = "pass a parameter of the page or the key of the row, or ask for it without `from`"
            raise InvalidPage(message, self._button.target, fix)
        return ".".join(filter(None, (source, path)))

    # --- both routes ---

    def _handler_name(self, role: str) -> str:
        return f"{self._scope.page.name}_{self.name}_{role}"

    def _add(self, handler: n.Handler) -> str:
        return self._pages.add(handler, keyword_span(self._button))

    def _route(self, method: str, params: list[n.Param], lines: s.Lines) -> n.Handler:
        """Return a route with the guards of both the page and the target."""
        page = self._scope.page
        keys = [queried(n.Param(name, kind)) for name, kind in self._keys.items()]
        name = self._handler_name(method.lower())
        handler = self._scope.route(name, method, self._suffix, [*keys, *params], lines)
        notes = annotations_of(page, *_GUARDS) + annotations_of(self._target.handler, *_GUARDS)
        notes = notes or annotations_of(page, PUBLIC)
        if has_rate_limits(None, page):
            notes.append(n.Annotation(LIMITS_OF, (f"{self._pages.cell.name}.{page.name}",)))
        return annotated(handler, notes)

    def _with_way(self, first: s.Lines, goal: s.Lines) -> s.Lines:
        """Return `first`, the page's way to the button, and at its end `goal`."""
        lines = [*first, *self._way(self._scope.page.body.statements, goal)]
        if not isinstance(lines[-1], n.Return):
            lines.append(s.reject(409, s.text(_BUTTON_IS_GONE)))
        return with_discards(lines)

    def _is_in(self, node: n.Node) -> bool:
        return any(inner is self._button for inner in walk(node))

    def _way(self, parts: Sequence[Any], goal: s.Lines) -> s.Lines:
        lines: s.Lines = []
        for part in parts:
            if self._is_in(part):
                return lines + self._way_into(part, goal)
            lines += self._guards([part])
        return lines

    def _way_into(self, part: n.Node, goal: s.Lines) -> s.Lines:
        match part:
            case n.If(condition, then) if self._is_in(then):
                return [s.when(condition, self._way(then.statements, goal))]
            case n.If(condition, _, otherwise):
                return [s.when(s.negated(condition), self._way(branch_of(otherwise), goal))]
            case n.Table(_, columns) if self._rows:
                row = self._row(self._rows)
                buttons = [item for item in columns.statements if self._is_in(item)]
                return row + self._way(buttons, goal)
        return goal

    def _row(self, rows: RowSource) -> s.Lines:
        """Return the code that binds the button's row. All buttons of a table share its handler."""
        scope = self._scope
        lines = rows.row_with([*self._keys], s.reject(404, s.text(_ROW_IS_GONE)))
        if not rows.fields or (used := scope.parameters_for(lines)) is None:
            return lines
        params = (*used, *(n.Param(name, kind) for name, kind in self._keys.items()))
        if not rows.finder:
            name, body = f"_{scope.page.name}_{rows.prefix}row", s.block([*lines, s.do(rows.row)])
            rows.finder = self._add(n.Handler(name, params, (), body))
        call = s.call(rows.finder, *(param.name for param in params))
        return [n.Let(rows.row, call, span=rows.name.span)]

    def _guards(self, parts: Sequence[Any]) -> s.Lines:
        """Return what the page computes for some parts. Any of it may reject the request."""
        lines: s.Lines = []
        for part in parts:
            match part:
                case n.ExprStmt(value) | n.Heading(value) | n.Show(value):
                    lines += [s.do(value)] if self._pages.may_reject(value) else []
                case n.If(condition, then, otherwise):
                    branches = self._guards(then.statements), self._guards(branch_of(otherwise))
                    if any(branches):
                        lines.append(s.when(condition, *branches))
                    elif self._pages.may_reject(condition):
                        lines.append(s.do(condition))
                case n.Let() | n.Assign() | n.Require() | n.Return():
                    lines.append(part)
        return lines


def _is_no_fault() -> n.Expr:
    return s.binary(s.field(_OUTCOME, "status"), "<", n.Int(500))
