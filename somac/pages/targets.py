"""The route that a button calls: which arguments it is given, and which its form asks for."""

from dataclasses import replace
from functools import cached_property

from somart.core.model.stored_types import MAX_SUBFORM_DEPTH

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.base import limits
from ..frontend.base.spelling import nearest
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.tenant_roles import tenant_declarations
from ..frontend.expansion.constant_defaults import as_argument
from ..frontend.expansion.wire_notes import SOURCES, WIRE
from ..frontend.program import handlers_of
from ..frontend.syntax.printer import params_text
from ..resolve.access.policies import BYPASS
from ..resolve.access.tenant_scopes import ALL_TENANTS
from ..resolve.annotations.access_control import ROLE, USER
from ..resolve.annotations.rate_limits import rate_limit_notes
from ..resolve.annotations.routes import COMMIT_ON_ERROR
from ..resolve.code.bodies import handler_body
from ..resolve.code.effects import effects_of
from ..workflows import syntax as s
from .cell_pages import CellPages
from .declared_types import whole
from .later_checks import IS_REFUSED, checks_handler
from .opening_checks import OpeningChecks
from .route_roles import roles_for
from .syntax import (
    InvalidPage,
    annotated,
    annotations_of,
    builtin,
    items,
    keyword_span,
    without_notes,
)

VALUE = "_entered"
"""The variable with the valid input of the form."""
_REVERSIBLE = (
    Effect.TRANSACTIONAL
    | Effect.REPEATABLE
    | Effect.READ_JOBS
    | Effect.RANDOM
    | Effect.INDIRECT_CALL
)


class Target:
    """The call of a button. Raises InvalidPage.

    A record that `may_be_whole` can be the form itself, which then has no other field.
    """

    def __init__(
        self, pages: CellPages, button: n.Button, request: str, may_be_whole: bool
    ) -> None:
        self._pages, self._button, self._may_be_whole = pages, button, may_be_whole
        self.cell, self.handler = self._resolve()
        self.name = f"{self.cell.name}.{self.handler.name}"
        self._requests = pages.program.requests(self.handler)
        self.given: dict[str, n.Expr] = dict.fromkeys(self._requests, n.Name(request))
        self.given |= self._written_arguments()
        self.partial: dict[str, dict[str, n.Expr]] = {}
        """The fields that are given of each record whose other fields the form asks for."""
        self.inputs: dict[str, n.Param] = {}
        for param in self.handler.params:
            self._ask_for(param)

    def _resolve(self) -> tuple[n.Cell, n.Handler]:
        call = self._button.target
        callee = self._pages.types.handler(call.name) if isinstance(call, n.Call) else None
        if callee is None:
            written = call.span.text.partition("(")[0]
            near = nearest(written.rpartition(".")[2], self._pages.program.handlers)
            fix = f"write `{near}`" if near else "name a route, and import its file"
            raise InvalidPage(f"'{written}' is no handler", call, fix)
        cell, handler = callee
        if not handler.routes:
            fix = "give it a route, whose access rules and limits the button then has"
            raise InvalidPage(f"a button calls a route, and '{handler.name}' has none", call, fix)
        if handler.routes[0].method == "GET":
            message = f"'{handler.name}' is a GET route, which needs no button"
            raise InvalidPage(message, call, "link to it with `Ui.link(text, address)`")
        if any(note.word == "signed" for note in handler.named):
            message = f"'{handler.name}' is a webhook, and a browser cannot sign a request"
            raise InvalidPage(message, call, "add a route for users")
        if COMMIT_ON_ERROR in handler.annotations:
            message = f"a rejected button stores nothing, but '{handler.name}' keeps its writes"
            raise InvalidPage(message, call, "write its form by hand, or count with `rate_limit`")
        return cell, handler

    def _written_arguments(self) -> dict[str, n.Expr]:
        params = self._pages.program.given(self.handler).params
        args = [arg for arg in self._button.args if arg not in self.given.values()]
        signature = f"the parameters are ({params_text(params)})"
        values: dict[str, n.Expr] = {}
        for position, arg in enumerate(args):
            name = params[position].name if position < len(params) else ""
            name, value = _named(arg) or (name, arg)
            if name in values or name not in (param.name for param in params):
                message = f"'{self.handler.name}' has no parameter left for this argument"
                raise InvalidPage(message, arg, signature)
            values[name] = value
        return values

    def _ask_for(self, param: n.Param) -> None:
        """Add the inputs for what the button leaves out of an argument."""
        fields = {} if param.type.optional else self._pages.types.fields(param.type)
        argument = self.given.get(param.name)
        is_patch = whole(param.type) is not param.type
        if isinstance(argument, n.MapLit) and fields and not is_patch:
            entries = {key.value: value for key, value in argument.entries if type(key) is n.Str}
            if fields.keys() <= entries.keys():
                return
            del self.given[param.name]
            self.partial[param.name] = entries
        elif argument is not None:
            return
        elif any(note.name in ("header", "cookie") for note in param.type.constraints):
            self.given[param.name] = self._default(param)
            return
        elif fields:
            self.partial[param.name] = {}
        control = replace(param, type=without_notes(whole(param.type), (*SOURCES, WIRE)))
        for field in fields.values() or [control]:
            if field.name in self.partial.get(param.name, ()):
                continue
            if not (self._is_filled(field.name) or self._can_be_sent(field)):
                message = f"'{field.name}' nests too deeply for a form, or contains itself"
                raise InvalidPage(message, self._button.target, "pass it, or give it a default")
            if self.inputs.setdefault(field.name, field) is not field:
                message = f"the form would have two fields named '{field.name}'"
                raise InvalidPage(message, self._button.target, "pass one of them, or rename it")

    def _is_filled(self, field: str) -> bool:
        if isinstance(row := self._button.row, n.MapLit):
            return any(type(key) is n.Str and key.value == field for key, _ in row.entries)
        return row is not None

    def _can_be_sent(self, field: n.Param, depth: int = 0) -> bool:
        """Return whether a field has controls for all that it requires."""
        if field.may_be_missing or depth > limits.RECORD_DEPTH:
            return True
        declared = s.item_of(field.type) if field.type.name == s.LIST.name else field.type
        if inner := self._pages.types.fields(declared).values():
            return all(self._can_be_sent(member, depth + 1) for member in inner)
        return self._pages.types.ends_within(field.type, MAX_SUBFORM_DEPTH)

    def _default(self, param: n.Param) -> n.Expr:
        if not param.may_be_missing:
            message = f"a form cannot send '{param.name}', which is a header or a cookie"
            raise InvalidPage(message, self._button.target, f"pass it: `{param.name}: …`")
        return as_argument(param.default or n.Unit(), param.type, self._pages.program)

    @property
    def arguments(self) -> list[n.Expr]:
        """The values that the button passes."""
        fields = (*given.values() for given in self.partial.values())
        return [*self.given.values(), *fields]

    @property
    def record(self) -> n.Param | None:
        """The parameter whose record is the whole form, if there is one."""
        match [param for param in self.handler.params if param.name not in self.given]:
            case [param] if self._may_be_whole and self.partial.get(param.name) == {}:
                return param
        return None

    @property
    def written_slots(self) -> list[n.Slot]:
        body = handler_body(self.cell, self.handler)
        writes = effects_of(self._pages.program).reached(body, Effect.WRITE_SLOT)
        return [write.slot[1] for write, _ in writes if write.slot and write.name != "delete"]

    @property
    def changes_session(self) -> bool:
        """Whether the route logs its caller in or out."""
        body = handler_body(self.cell, self.handler)
        calls = effects_of(self._pages.program).reached(body, Effect.SIGN_IN | Effect.SIGN_OUT)
        return any(x.name == "sign_in" or (x.name == "sign_out" and not x.args) for x, _ in calls)

    def call(self) -> n.Call:
        """Return the call of the route, with the inputs from `VALUE`."""
        args = map(self._argument, self.handler.params)
        return replace(s.call(self.name, *args), span=self._button.target.span)

    def _argument(self, param: n.Param) -> s.Operand:
        if param is self.record:
            return VALUE
        if param.name not in self.partial:
            return self.given.get(param.name) or s.field(VALUE, param.name)
        asked = {name: s.field(VALUE, name) for name in self._pages.types.fields(param.type)}
        return s.map_of(asked | self.partial[param.name])

    # --- obstacles ---

    @property
    def has_secret_messages(self) -> bool:
        """Whether the route's messages may show hidden rows, or tell whether a guess is right."""
        return BYPASS in self.handler.annotations or bool(rate_limit_notes(self.handler))

    def opening(self, shows_row: bool = True) -> n.Call | None:
        """Return a call that fails as the route would for this caller, whatever the input.

        With secret messages, it is only worth trying for a form that shows a stored row. Only
        what `shows_row` needs the later checks, and not each link in a table.
        """
        if self.has_secret_messages and self._button.row is None:
            return None
        handler = self._with_later_checks if shows_row else self._leading_checks
        if handler is None:
            return None
        args = (self.given[param.name] for param in handler.params)
        return s.call(f"{self.cell.name}.{handler.name}", *args)

    def role_test(self, request: str) -> n.Expr | None:
        """Return the test that the caller's role in the page's tenant can use the route."""
        pages = self._pages
        if not (roles := roles_for(pages.program, handler_body(self.cell, self.handler))):
            return None
        ((owner, tenant),) = tenant_declarations(pages.program)
        shared = owner.name, tenant.role
        if shared not in pages.shared:
            # Like a policy, it reads the memberships that its caller may be unable to read.
            params = tuple(rewrite(x, replace) for x in handlers_of(owner)[tenant.role].params)
            body = s.block([s.do(s.call(tenant.role, *(param.name for param in params)))])
            helper = n.Handler("_role_on_page", params, (BYPASS,), body)
            pages.shared[shared] = pages.output.add_handler(owner, helper, tenant.generated_span)
        role = s.call(f"{owner.name}.{pages.shared[shared]}", request, pages.tenant)
        return builtin("contains", items(map(replace, roles)), role)

    @property
    def can_be_tried(self) -> bool:
        """Whether a call of the route leaves no trace and tells no secret if it is rolled back."""
        effects = self._pages.effects_of_call(self.name)
        return not (self.has_secret_messages or effects & ~_REVERSIBLE)

    def state_test(self) -> n.Call | None:
        """Return a call that tells whether the state allows the route's first transition."""
        if (handler := self._state_test) is None:
            return None
        return s.call(f"{self.cell.name}.{handler.name}", self.given[handler.params[0].name])

    @cached_property
    def _state_test(self) -> n.Handler | None:
        if self.has_secret_messages:  # it may see other states than the page's user does
            return None
        if (test := self._checks.transition_test()) is None:
            return None
        name = f"_{self.handler.name}_is_possible"
        return self._add(checks_handler(self.handler, name, [s.returning(test)]))

    @cached_property
    def _checks(self) -> OpeningChecks:
        inputs = {param.name for param in self.handler.params} - self.given.keys()
        body = handler_body(self.cell, self.handler)
        return OpeningChecks(self._pages.program, body, self._add_to, inputs)

    @cached_property
    def _leading_checks(self) -> n.Handler | None:
        lines, name = self._checks.leading(), f"_{self.handler.name}_opening"
        return self._add(self._checks.handler(name, lines)) if lines else None

    @cached_property
    def _with_later_checks(self) -> n.Handler | None:
        checks, lines = self._checks, self._checks.leading()
        every = checks.all() if self._button.row is not None else []
        if len(every) <= len(lines):
            return self._leading_checks
        later = self._add(checks.handler(f"_{self.handler.name}_checks", every))
        outcome = n.Try(s.call(later.name, *(param.name for param in later.params)))
        lines.append(s.require(s.is_absent(s.field(outcome, "error")), 403, s.text(IS_REFUSED)))
        return self._add(checks.handler(f"_{self.handler.name}_opening", lines))

    def _add(self, handler: n.Handler) -> n.Handler:
        return replace(handler, name=self._add_to(self.cell, handler))

    def _add_to(self, cell: n.Cell, handler: n.Handler) -> str:
        if self._pages.tenant:  # hiding a row from the route's checks could switch them off
            handler = annotated(handler, [n.Annotation(ALL_TENANTS, ())])
        if annotations_of(self.handler, USER, ROLE):
            handler = replace(handler, page_role=n.USERS_CHECKS)
        return self._pages.output.add_handler(cell, handler, keyword_span(self.handler))


def _named(argument: n.Node) -> tuple[str, n.Expr] | None:
    return (argument.name, argument.value) if isinstance(argument, n.NamedArgument) else None
