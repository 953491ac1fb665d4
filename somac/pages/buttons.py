"""Lowers a button to its markup, and to the routes that show and receive its form.

    button "Edit" Parts.edit_part(org, p.id) from p

in a table of the page `/parts` becomes a link, and:

    GET  /parts/-/edit_part?row_id=7    the way to the button, and then the form
    POST /parts/-/edit_part?row_id=7    the way to the button, `Parts.edit_part(…)`, a redirect
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce
from itertools import takewhile
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.expansion.wire_notes import currency_field
from ..resolve.annotations.access_control import ROLE, USER
from ..resolve.annotations.rate_limits import LIMITS_OF, argument_keys, has_rate_limits
from ..resolve.annotations.routes import EFFECTS, MAX_BODY, REJECTED_TO, status_of
from ..workflows import syntax as s
from .columns import Cells
from .controls import Controls
from .declared_types import whole
from .labels import label_of_piece
from .later_checks import IS_REFUSED
from .notices import RESULT, Notice
from .page_scope import PageScope, plain_param, queried
from .rows import RowSource
from .selections import KEYS_FIELD, NAMED_MESSAGE, SELECTED, Selection
from .shown_values import ARGUMENTS, arguments_digest, stored_part
from .statements import with_discards
from .syntax import (
    VIEW,
    InvalidPage,
    annotated,
    annotations_of,
    builtin,
    choice,
    form_of,
    is_any_of,
    items,
    keyword_span,
    names_in,
    new_form,
    options_of,
    pipe,
    placed,
    texts,
)
from .targets import VALUE, Target
from .ways import Way

_FORM = "_form"
_OUTCOME = "opening_outcome"
_CREATED = 201
_LONGEST_SUBJECT = 80
_ROW_IS_GONE = "This no longer exists."
_HAS_CHANGED = "This has changed since you first opened it. Check it, and try again."


class LoweredButton:
    """A button or a form: of a page, of one of some `rows`, or of a selection. Raises InvalidPage.

    `name` is the last segment of its address. Creating it adds its routes.
    """

    def __init__(
        self,
        scope: PageScope,
        button: n.Button,
        name: str,
        rows: RowSource | None = None,
        selection: Selection | None = None,
    ) -> None:
        self._scope, self._button, self._rows, self._selection = scope, button, rows, selection
        self._pages = pages = scope.pages
        self._options = options_of(
            button.options,
            pages.report,
            confirm='("Delete it?")',
            notice='("Sent.")',
            fragment="(token)",
        )
        self._way = Way(scope, button)
        self._target = target = Target(pages, button, scope.request, may_be_whole=not selection)
        self.name = name
        self._suffix = f"/-/{name}"
        self._keys = {f"row_{x}": kind for x, kind in (rows.key_types() if rows else {}).items()}
        self._validate()
        fixed = map(rows.field, rows.keys) if rows else ()
        self._currencies = dict(self._fixed_currencies())
        shown = [*target.arguments, *self._currencies.values()]
        if selection:  # the form has the keys themselves
            shown = [value for value in shown if SELECTED not in names_in([value])]
        self._digest = arguments_digest(scope, shown, fixed)
        self._record = self._add_record()
        is_deletion = target.handler.routes[0].method == "DELETE"
        self.is_dangerous = is_deletion or target.handler.name.partition("_")[0] == "delete"
        self._notice = self._new_notice()
        is_confirmed = is_deletion or "confirm" in self._options
        self._has_page = bool(self._record or is_confirmed or button.is_form)
        self._add_post(self._add_page() if self._has_page else scope.error_handler)

    def _validate(self) -> None:
        button, inputs = self._button, self._target.inputs
        if self._selection:
            self._selection.validate(button)
        if button.is_form and (self._rows or self._selection):
            raise InvalidPage("a table has no room for a form", button, "write `button`")
        if button.row and not inputs:
            fix = "leave out the arguments that the user is to enter, or remove `from`"
            raise InvalidPage("`from` fills a form, and this call has no inputs", button.row, fix)
        if self._options.get("notice") == ():
            raise InvalidPage("a notice needs a string", button, 'write `notice("Saved.")`')
        for name in self._options.get("fragment", ()):
            if name.value not in inputs:
                fix = f"the fields are {', '.join(inputs)}"
                self._pages.report(InvalidPage(f"the form has no field '{name.value}'", name, fix))

    def _new_notice(self) -> Notice:
        default = "Saved." if self._is_saved() else "Done."
        if self.is_dangerous:
            default = "Deleted."
        elif self._target.changes_session:
            default = ""
        own = {self._rows.row} if self._rows else set()
        if self._selection:
            own.add(SELECTED)
        text = next(iter(self._options.get("notice", ())), None)
        return Notice(self._scope, self._button, text, default, own)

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
        fields = [*self._target.inputs.values(), *([KEYS_FIELD] if self._selection else [])]
        if not fields:
            return None
        words = f"{self._target.handler.name}_input"
        return self._pages.output.add_record(words, fields, keyword_span(self._button))

    # --- on the page ---

    def markup(self, is_main: bool = False) -> n.Expr:
        """Return a List with the button, which is empty if a role or a state rules it out."""
        if self._selection:
            text, address = self._button.text, self._scope.address(self._suffix)
            is_red = n.Bool(self.is_dangerous)
            shown: n.Expr = self._pages.draw("selection_button", text, address, is_red)
        else:
            shown = self._link(self._obstacle(), is_main)
        return placed(self._if_offered(items([shown])), keyword_span(self._button))

    def added_to(self) -> n.Slot | None:
        """Return the slot to which it adds a row, if that is evidently what it is for."""
        target = self._target
        is_new = self._pages.effects_of_call(target.name) & (Effect.NEXT_ID | Effect.RANDOM)
        adds = status_of(target.handler) == _CREATED or (is_new and not self._button.row)
        return next(iter(target.written_slots), None) if adds else None

    def text_if_shown(self) -> n.Expr:
        return pipe(self._if_offered(items([self._button.text])), "first")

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
        return lines, self._if_offered(items([form]))

    def notice(self) -> list[n.Expr]:
        return self._notice.on_page(self.name)

    def _link(self, obstacle: n.Expr | None, is_main: bool = False) -> n.Expr:
        text, address = self._button.text, self._scope.address(self._suffix)
        key = {param.name: s.expr(param.name) for param in self._scope.queried}
        if self._rows:
            key |= zip(self._keys, map(self._rows.field, self._rows.keys), strict=True)
        if self._digest:
            key[ARGUMENTS] = self._digest
        looks = [obstacle] if obstacle else []
        if self.is_dangerous or is_main:
            looks = [obstacle or n.Unit(), s.text("danger" if self.is_dangerous else "primary")]
        kind = "button" if self._has_page else "post_button"
        return self._pages.draw(kind, text, address, s.map_of(key), *looks)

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
        rejection: s.Lines = []
        if not self._target.has_secret_messages:
            message = choice(_is_no_fault(), s.field(_OUTCOME, "message"), message)
            if self._selection and SELECTED in names_in([opening]):
                named = self._selection.naming(
                    opening, _OUTCOME, [s.reject(403, n.Name(NAMED_MESSAGE))]
                )
                rejection.append(s.when(_is_no_fault(), named))
        rejection.append(s.reject(403, message))
        has_failed = s.is_present(s.field(_OUTCOME, "error"))
        return [s.let(_OUTCOME, n.Try(opening)), s.when(has_failed, rejection)]

    def _if_offered(self, shown: n.Expr) -> n.Expr:
        request = self._scope.request
        roles = s.field(request, "roles")
        tests: list[n.Expr] = [
            s.call("any", roles, n.Lambda("_role", is_any_of("_role", note.names)))
            for note in annotations_of(self._target.handler, ROLE)
        ]
        if self._way.is_within_tenant() and (has_role := self._target.role_test(request)):
            tests.append(_unless_false(has_role))
        if not self._selection and (allows := self._target.state_test()):
            # The route may still succeed after a login.
            tests.append(s.either(*filter(None, [self._lacks_login()]), _unless_false(allows)))
        return choice(reduce(s.both, tests), shown, items(())) if tests else shown

    # --- the form ---

    def _new_form(self) -> n.Call:
        assert self._record is not None
        return new_form(self._record, self._button.row or n.Unit())

    def _query(self) -> dict[str, s.Operand]:
        names = (*(param.name for param in self._scope.queried), *self._keys)
        carried = self._selection.carried if self._selection else {}
        return {**{name: name for name in names}, **carried}

    def _controls(self) -> Controls:
        address = self._scope.address(self._suffix)
        holders = self._target.written_slots
        key = self._query() | (self._selection.sample if self._selection else {})
        return Controls(self._scope, self.name, address, key, holders, self._currencies)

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
        options: list[n.Expr] = [n.Bool(self.is_dangerous), texts(fragment)]
        keys = [self._selection.hidden_keys()] if self._selection else []
        return draw(
            "form",
            controls.errors(variable) if self._record else items(()),
            s.call("hidden_fields", *([variable] if self._record else [])),
            items([*question, *keys, *drawn.items]),
            self._button.text if is_in_place or not self._is_saved() else s.text("Save"),
            action,
            n.Unit() if is_in_place else draw("place", scope.address(), self._anchor()),
            *(options if self.is_dangerous or fragment else ()),
        )

    def _is_saved(self) -> bool:
        """Return whether the button's text, such as "Edit" or "New part", only opens the form."""
        creates = status_of(self._target.handler) == _CREATED
        return bool(self._target.inputs and (self._button.row or creates))

    def _anchor(self) -> n.Expr:
        return self._rows.anchor(with_prefix=True) if self._rows else s.text("")

    def _add_page(self) -> n.Annotation:
        """Add the route that shows the form alone. Return the annotation for its rejections."""
        scope = self._scope
        controls = self._controls()
        form = self._form("_filled", controls)
        lines = [*controls.searches(), *controls.preparation()]
        title, links = self._surroundings()
        summary = [self._selection.summary()] if self._selection else []
        parts = items([*summary, form, *links])
        lines.append(s.returning(self._pages.draw("page", title, parts)))
        if self._record:
            lines.insert(0, s.let("_filled", s.binary(_FORM, "??", self._new_form())))
        checks = self._opening_checks()
        shows_more = controls.has_lookups or self._currencies or "confirm" in self._options
        if self._selection:
            checks = [*self._selection.asked(_FORM), *checks]
        elif checks and self._record and not shows_more:
            checks = [s.when(s.is_absent(_FORM), checks)]  # once rejected, it has only typed text
        body = self._with_way([scope.view()], [*checks, *lines])
        redraw = scope.error_handler
        if self._record:
            keys = (n.Param(name, kind) for name, kind in self._keys.items())
            sent = n.Param(_FORM, s.optional(form_of(self._record)))
            params = (*map(plain_param, scope.params), *keys, sent)
            drawing = n.Handler("_" + self._handler_name("form"), params, (), s.block(body))
            name = self._add(annotated(drawing, annotations_of(scope.page, "scan")))
            body = [s.do(s.call(name, *(param.name for param in params[:-1]), n.Unit()))]
            redraw = n.Annotation(REJECTED_TO, (name,))
        self._add(scope.with_error_page(self._route("GET", [], body)))
        return redraw

    def _surroundings(self) -> tuple[n.Expr, list[n.Expr]]:
        """Return the heading above a form and the markup right below it, for its rejection."""
        parts: Sequence[Any] = self._scope.page.body.statements
        at = next((at for at, part in enumerate(parts) if part is self._button), None)
        if at is None or not self._button.is_form:
            return self._heading(), []
        headings = [part.value for part in parts[:at] if isinstance(part, n.Heading)]
        title: n.Expr = self._button.text
        if headings:
            title = label_of_piece(self._pages, self._scope.page, headings[-1])
        below = takewhile(lambda part: isinstance(part, n.ExprStmt), parts[at + 1 :])
        return title, [part.value for part in below]

    def _heading(self) -> n.Expr:
        """Return the button's text, with what tells the user which row or page it is about."""
        if (subject := self._subject()) is None:
            return self._button.text
        name = builtin("slice", subject, n.Int(0), n.Int(_LONGEST_SUBJECT))
        parts = items([builtin("translate", self._button.text, VIEW), name])
        has_text = n.Lambda("_part", s.binary("_part", "!=", s.text("")))
        return pipe(pipe(parts, "filter", has_text), "join", s.text(" · "))

    def _subject(self) -> n.Expr | None:
        parts: Sequence[Any] = self._scope.page.body.statements
        if self._rows:
            tables = (node for node in walk(self._scope.page) if isinstance(node, n.Table))
            table = next(filter(self._way.leads_into, tables))
            first = next((x for x in walk(table.columns) if isinstance(x, n.Column)), None)
            if first is None:
                return None
            name = Cells.of_rows(self._scope, self._rows).text(first)
            if first.field in self._target.inputs:
                # A rejected form skips the route's checks, and so shows no stored input.
                return choice(s.is_absent(_FORM), name, s.text(""))
            return name
        before = takewhile(lambda part: not self._way.leads_into(part), parts)
        titles = [part.value for part in before if isinstance(part, n.Heading) and part.is_title]
        if titles and names_in(titles[-1:]):
            return s.call("to_string", titles[-1])
        is_bare = " " not in self._button.text.value  # unlike "New part"
        return builtin("translate", titles[-1], VIEW) if titles and is_bare else None

    # --- the post ---

    def _add_post(self, redraw: n.Annotation) -> None:
        scope, button, ui = self._scope, self._button, self._pages.ui
        lines: s.Lines = self._selection.posted(_FORM) if self._selection else []
        if self._digest:
            has_changed = ui("has_changed", scope.request, self._digest)
            lines.append(s.when(has_changed, [s.reject(409, s.text(_HAS_CHANGED))]))
        if self._record:
            row = button.row and stored_part(scope, button.row)
            if row and (opening := self._target.opening()):
                lines.append(s.do(opening))  # a conflict would show the stored values
            bound = s.call("bind_form", _FORM, row or n.Unit(), VIEW)
            lines.append(s.let(VALUE, n.Propagate(bound)))
        if self._selection and self._target.can_be_tried:
            lines += self._selection.call(RESULT, self._target.call(), [*self._target.inputs])
        else:
            lines.append(s.let(RESULT, self._target.call()))
        if button.address:
            redirect = s.call("redirect", button.address, scope.address(), n.Int(303))
        else:
            done = s.text(self.name if self._notice.is_on_page else "")
            redirect = ui("back", scope.request, scope.address(), self._anchor(), done)
        lines.append(s.returning(self._notice.response(redirect)))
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
        keys = [queried(n.Param(name, kind)) for name, kind in self._keys.items()]
        name, target = self._handler_name(method.lower()), self._target.handler
        return self._way.route(name, method, self._suffix, [*keys, *params], lines, target)

    def _with_way(self, first: s.Lines, goal: s.Lines) -> s.Lines:
        return self._way.to(first, goal, self._row(self._rows) if self._rows else [])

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


def _unless_false(test: n.Expr) -> n.Expr:
    """Return a test that also holds if it fails, since the route may succeed all the same.

    The access table and the prover skip a button's `try`, which only decides how the page looks.
    """
    return s.binary(s.field(n.Try(test), "value"), "!=", n.Bool(False))


def _is_no_fault() -> n.Expr:
    return s.binary(s.field(_OUTCOME, "status"), "<", n.Int(500))
