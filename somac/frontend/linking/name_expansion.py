"""Rewrites the syntax whose meaning depends on what a name refers to.

    Users.find(ids[0], limit: MAX) |> map(_label)

becomes a call of the handler "Users.find" with the value of `MAX` at the position of `limit`. If
`ids` is a slot, `ids[0]` becomes `ids.get(0)`. `_label` becomes a lambda that calls that handler.
The bare name of a List slot becomes `slot.list`.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from somart.core.values.scalars import PRIMITIVES

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, variable_starts, walk
from ..catalogue.builtins import (
    BUILTINS,
    EVAL_HANDLER,
    HIGHER_ORDER,
    TEST_REQUEST,
    Effect,
    builtins_with,
)
from ..catalogue.slot_operations import LIST_SLOT, slot_kind
from ..declarations.backfills import slot_types
from ..declarations.route_paths import with_full_paths
from ..diagnostics import Diagnostic
from ..expansion.builtin_names import hides_handlers
from ..expansion.constant_defaults import as_argument, with_folded_default
from ..expansion.constants import Constants, ConstantScope
from ..expansion.form_records import BUILT_IN_FORM, NEW_FORM
from ..expansion.named_arguments import InvalidArguments, in_position, named_arguments
from ..expansion.request_arguments import omits_request
from ..expansion.time_formats import TAKE_TIME_FORMAT, with_default_zone
from ..expansion.value_names import value_names
from ..expansion.variant_names import VariantNames
from ..program import Program, bare_name, handlers_of, sections, slots_of
from ..source import Span
from ..syntax import shorthands
from ..syntax.negation import bind_tightly
from ..syntax.regex_patterns import with_literal_pattern

_Invocation = n.Call | n.Method | n.Later | n.Emit
_READS_TYPE = ("from_json", "from_csv", "read_csv", "csv_report")
_READS_STATE = builtins_with(Effect.READ_STATE)
_VALUE_TYPES = frozenset((*PRIMITIVES, "List", "Map"))

LENIENT = "lenient"
"""The option with which `from_json` returns invalid JSON unchanged."""


def with_names_expanded(
    program: Program, modules: Sequence[n.Module]
) -> tuple[Program, list[Diagnostic]]:
    variants = VariantNames(program)
    top = tuple(variants.resolve(const) for module in modules for const in module.consts)
    program = variants.resolved() if program.sums else program
    constants = Constants(program, top)
    rewritten = tuple(_cell(program, constants, cell) for cell in program.cells)
    return program.with_cells(rewritten), variants.errors or constants.errors


def _cell(program: Program, constants: Constants, cell: n.Cell) -> n.Cell:
    rewriter = _CellRewriter(program, cell, constants.scope(cell))
    found: list[n.Section] = []
    for section in cell.sections:
        if isinstance(section, n.Interior):
            inner = tuple(_cell(program, constants, child) for child in section.cells)
            found.append(replace(section, cells=inner))
        elif not isinstance(section, n.Const):
            found.append(rewriter.section(section))
    return with_full_paths(replace(cell, sections=tuple(found)), rewriter.constants)


class _CellRewriter:
    """Rewrites the sections of one cell."""

    def __init__(self, program: Program, cell: n.Cell, constants: ConstantScope) -> None:
        self.program = program
        self.cell = cell
        self.constants = constants
        self.slots = slots_of(cell)
        self.handlers = handlers_of(cell)
        self.has_fail_handler = "fail" in self.handlers or bool(program.handlers_for(cell, "fail"))
        self.variables: dict[str, int] = {}  # the offset from which a name may be a variable
        self.is_test = False
        self.helper: n.Handler | None = None  # the section, if it is a handler of a test cell
        self.without_request: set[Span] = set()  # the calls in helpers that omit a `Request`
        self.piped: set[Span] = set()  # the calls that get their first argument from a pipe
        self.whole_lists: set[int] = set()  # the ids of the names that read a whole List slot
        self.unread_types: dict[Span, n.Str] = {}
        self.report = constants.constants.report

    def section(self, section: n.Section) -> n.Section:
        nodes = list(walk(section))
        binders = list(filter(bound_names, nodes))
        self.variables = variable_starts(binders)
        is_eval = isinstance(section, n.Handler) and section.name == EVAL_HANDLER
        self.is_test = is_eval or isinstance(section, n.Test)
        self.helper = None
        if self.cell.kind == "test" and isinstance(section, n.Handler):
            self.helper = section
        self.whole_lists = self._whole_lists(section, nodes)
        self.constants.check_variables(binders)
        self.piped = {node.right.span for node in nodes if isinstance(node, n.Pipe)}
        self.unread_types = {one.span: one for one in nodes if isinstance(one, n.Str) and one.type}
        for declared in (*slot_types(node) for node in nodes):
            self.unread_types.pop(declared.span, None)
        section = rewrite(section, self._expanded, nodes)
        for one in self.unread_types.values():
            self.report(
                "E052", f"the type {one.value} is not a value", one, "pass it to `from_json`"
            )
        return self._with_requests(section) if self.is_test or self.helper else section

    def _whole_lists(self, section: n.Section, nodes: Sequence[n.Node]) -> set[int]:
        # A guard reads a bare slot as a Map, and a workflow has other names, as in `end shipped`.
        is_code = isinstance(section, n.Handler | n.Test | n.Every | n.After | n.DataRule)
        if not is_code:
            return set()
        return {
            id(name)
            for name in value_names(nodes)
            if name.name not in self.variables
            and name.name not in self.program.variants
            and self._lists_items(n.Field(name, "values"))
        }

    def _expanded(self, node: n.Node) -> n.Node:
        node = self._node(node)
        if self.helper and isinstance(node, n.Call):
            self._note_omitted_request(self.helper, node)
        if isinstance(node, _Invocation) and (named := named_arguments(node.args)):
            try:
                node = self._positional(node, named)
            except InvalidArguments as invalid:
                self.report("E053", *invalid.args)
                return node
        return self._shorthand(node)

    def _note_omitted_request(self, helper: n.Handler, call: n.Call) -> None:
        callee = self._handler(call.name)
        if callee and omits_request(self.program, helper, call, callee, call.span in self.piped):
            self.without_request.add(call.span)

    def _omits_request(self, call: n.Node) -> bool:
        return self.is_test or call.span in self.without_request

    def _positional(self, call: _Invocation, named: list[n.NamedArgument]) -> n.Node:
        """Return a call without its `named` arguments. `User(name: "Ann")` is a record literal."""
        program, variant = self.program, self.program.variants.get(call.name)
        has_fields = variant.decl.shape == "struct" if variant else call.name in program.records
        if isinstance(call, n.Call) and has_fields and len(named) == len(call.args):
            return n.Record(call.name, tuple((a.name, a.value) for a in named), span=call.span)
        name = call.name
        handler = self._handler(name, is_job=isinstance(call, n.Later))
        if handler is None or not isinstance(call, n.Call | n.Later):
            message = f"'{name}' is not a handler, so its arguments have no names"
            raise InvalidArguments(message, named[0], "pass the values in order, without names")
        params = (program.given(handler) if self._omits_request(call) else handler).params
        default = partial(self._default, handler, call.span)
        return replace(call, args=in_position(call, params[call.span in self.piped :], default))

    def _default(self, handler: n.Handler, call: Span, param: n.Param) -> n.Expr:
        """Return the argument for a skipped parameter, with the constants of the handler's cell."""
        cell = next(c for c in self.program.all_cells if any(s is handler for s in c.sections))
        value = rewrite(param.default or n.Unit(), self.constants.constants.scope(cell).expand)
        value = as_argument(value, param.type, self.program)
        return rewrite(value, lambda node: replace(node, span=call))

    def _with_requests(self, test: n.Section) -> n.Section:
        """Supply the `Request` arguments of the handlers that a test calls, as a node does."""

        def supply(node: n.Node) -> n.Node:
            handler = self._handler(node.name) if isinstance(node, n.Call) else None
            missing = set(self.program.requests(handler)) if handler else set()
            if not (isinstance(node, n.Call) and handler and missing and self._omits_request(node)):
                return node
            args = list(node.args)
            for index, param in enumerate(handler.params[node.span in self.piped :]):
                if param.name in missing:
                    missing.remove(param.name)
                    args.insert(index, n.Call(TEST_REQUEST, (), span=node.span))
                elif missing and index == len(args) and param.may_be_missing:
                    args.append(self._default(handler, node.span, param))
            return replace(node, args=tuple(args))

        return rewrite(test, supply)

    def _handler(self, name: str, is_job: bool = False) -> n.Handler | None:
        qualifier, _, plain = name.rpartition(".")
        if hides_handlers(self.program, name) and not is_job:
            return None
        named = self.program.qualifiers.get(qualifier)
        own = (self.handlers if named is None else handlers_of(named)).get(plain)
        others = self.program.handlers_for(self.cell, name)
        return own or (others[0][1] if others else None)

    def _node(self, node: n.Node) -> n.Node:
        if isinstance(node, n.Param):
            return with_folded_default(node, self.program)
        if isinstance(node, (n.Field, n.Method)) and self._lists_items(node):
            return replace(node, name="list")
        if isinstance(node, n.Method):
            if node.name == n.INDEX:
                return self._index(node)
            return self._qualified(node, node.args)
        if isinstance(node, n.Call) and self._may_be_builtin(node):
            node = with_literal_pattern(node)
            if node.name in TAKE_TIME_FORMAT:
                node = with_default_zone(node, is_piped=node.span in self.piped)
        if isinstance(node, n.Pipe) and node.right == n.Name("from_json"):
            return replace(node, right=self._call(n.Call("from_json", (), span=node.right.span)))
        if isinstance(node, n.Pipe) and isinstance(node.right, n.Field):
            return replace(node, right=self._qualified(node.right, ()))
        if isinstance(node, n.Field) and self._is_cell(node.target):
            return self.constants.qualified(node)
        if isinstance(node, n.Not):
            return bind_tightly(node)
        if isinstance(node, n.Assign) and node.op == "/=":
            quotient = n.Binary("/", n.Name(node.name, span=node.span), node.value, span=node.span)
            return n.Assign(node.name, "=", quotient, span=node.span)
        node = self.constants.substitute(node)
        if isinstance(node, n.Name) and id(node) in self.whole_lists:
            return n.Field(node, "list", span=node.span)
        return node

    def _lists_items(self, node: n.Field | n.Method) -> bool:
        """Return whether a node is `values` of a List slot that is not used as a Map."""
        slot = self._slot(node.target) if node.name == "values" else None
        if slot is None or slot_kind(slot.type.name) is not LIST_SLOT:
            return False
        return not any(
            isinstance(use, n.Method)
            and isinstance(use.target, n.Name)
            and bare_name(use.target.name) == slot.name
            and use.name == "set"
            for cell in self.program.cells
            for use in walk(cell)
        )

    def _may_be_builtin(self, call: n.Call) -> bool:
        return not self.program.handlers_for(self.cell, call.name)

    def _shorthand(self, node: n.Node) -> n.Node:
        match node:
            case n.Block(statements) if any(getattr(one, "pattern", None) for one in statements):
                node = replace(node, statements=tuple(shorthands.without_patterns(statements)))
            case n.Field() | n.Method():
                return shorthands.optional_chain(node)
            case n.Require(n.Bool(False) as never, otherwise, refusal):
                return n.Fail(never, otherwise, refusal, span=node.span)
            case n.ListLit():
                return shorthands.list_with_spread(node)
            case n.Record(name, fields) if n.SHARED in dict(fields):
                if name not in self.program.records:
                    message = f"cannot spread into '{name}', which is not a record type"
                    self.report("E052", message, node, "list the fields, or remove the name")
                return shorthands.record_with_spread(node)
            case n.Let(value=n.Name() | n.Field() as value):
                return replace(node, value=self._function(value))
            case n.Call():
                node = self._call(node)
        is_shadowed = self.has_fail_handler or "fail" in self.variables
        return node if is_shadowed else shorthands.with_failures(node)

    def _call(self, call: n.Call) -> n.Call:
        """Resolve the arguments that name a function, a type or a state machine."""
        name, args, piped = call.name, list(call.args), call.span in self.piped
        second, handler = 1 - piped, self._handler(call.name)
        if name in HIGHER_ORDER and len(args) + piped == 2 + (name == "reduce"):
            args[-1] = self._function(args[-1], 1 + (name == "reduce"))
        elif handler is not None:
            for at, param in enumerate(handler.params[piped:][: len(args)]):
                is_data = param.type.name in _VALUE_TYPES or param.type.name in self.program.records
                if not is_data:
                    args[at] = self._function(args[at])
        elif name == NEW_FORM and name not in self.variables:
            args = self._form_arguments(call)
        elif name in _READS_TYPE and len(args) >= second:
            args[second : second + 1] = self._type_argument(call, args[second : second + 1])
        elif name in _READS_STATE and len(args) == second + 1:
            # Indexes and the verifier know the first machine's states by the short form.
            machines = [machine.name for machine in sections(self.cell, n.Machine)]
            machines += (flow.name for flow in sections(self.cell, n.Workflow))
            if machines and _is_text(args[-1], machines[0]):
                args.pop()
        return call if tuple(args) == call.args else replace(call, args=tuple(args))

    def _function(self, node: n.Expr, passed: int = 1) -> n.Expr:
        """Return a lambda if `node` names a function that gets `passed` values, or else `node`."""
        match node:
            case n.Field(n.Name(cell) as owner, plain) if self._is_cell(owner):
                name = f"{cell}.{plain}"
            case n.Name(name) if not self._is_variable(node) and self._slot(node) is None:
                pass
            case _:
                return node
        variant = self.program.variants.get(name)
        handler = self._handler(name)
        if variant is not None:
            count = len(variant.decl.types)
        elif handler:
            count = max(handler.least, passed)
        else:
            builtin = BUILTINS.get(name)
            count = max(builtin.min_args, passed) if builtin else 0
        if not count:
            return node
        function = shorthands.function_value(name, count, node.span)
        return rewrite(function, self._shorthand)

    def _type_argument(self, call: n.Call, given: list[n.Expr]) -> list[n.Expr]:
        """Return the second argument of a builtin that can read typed values, if it has one."""
        is_json = call.name == "from_json"
        match given:
            case [] if is_json:
                end = Span(call.span.source, call.span.end, call.span.end)
                return [shorthands.type_value(n.TypeRef("Any", span=end))]
            case [option] if is_json and _is_text(option, LENIENT):
                return []
            case [n.Str() as written] if is_json:
                self.unread_types.pop(written.span, None)
            case [n.Name(name) as named] | [n.Propagate(n.Name(name) as named)]:
                is_type = name in self.program.records or (is_json and self._is_type(name))
                if is_type and not (self._is_variable(named) or name in self.program.variants):
                    ref = n.TypeRef(name, optional=named is not given[0], span=given[0].span)
                    return [shorthands.type_value(ref)]
        return given

    def _form_arguments(self, call: n.Call) -> list[n.Expr]:
        """Turn `new_form(T, values)` into `new_form(values, Form<T>)`, with the type second."""
        match () if call.span in self.piped else call.args:
            case n.Str(type=n.TypeRef() as record) as written, *rest:
                self.unread_types.pop(written.span, None)
            case n.Name(name) as written, *rest if not self._is_variable(written):
                record = n.TypeRef(name, span=written.span)
            case _:
                message = f"the first argument of `{NEW_FORM}` must be a record type"
                self.report("E052", message, call, f"write `{NEW_FORM}(Draft)`")
                return list(call.args)
        form = shorthands.type_value(n.TypeRef(BUILT_IN_FORM, (record,), span=written.span))
        end = Span(call.span.source, call.span.end, call.span.end)
        return [rest[0] if rest else n.Unit(span=end), form, *rest[1:]]

    def _is_type(self, name: str) -> bool:
        is_known = name in (*_VALUE_TYPES, "Any") or name in self.program.sums
        return is_known or name[0].isupper()

    def _is_variable(self, node: n.Name) -> bool:
        return self.variables.get(node.name, node.span.end) <= node.span.start

    def _slot(self, node: n.Expr) -> n.Slot | None:
        if not isinstance(node, n.Name) or self._is_variable(node):
            return None
        if node.name in self.slots:
            return self.slots[node.name]
        others = self.program.slots_for(self.cell, node.name)
        return others[0][1] if others else None

    def _is_cell(self, node: n.Expr) -> bool:
        return (
            isinstance(node, n.Name)
            and node.name in self.program.qualifiers
            and not self._is_variable(node)
            and node.name not in self.program.variants
            and self._slot(node) is None
        )

    def _qualified(self, node: n.Field | n.Method, args: tuple[n.Expr, ...]) -> n.Expr:
        if not (isinstance(node.target, n.Name) and self._is_cell(node.target)):
            return node
        return n.Call(f"{node.target.name}.{node.name}", args, span=node.span)

    def _index(self, node: n.Method) -> n.Expr:
        slot = self._slot(node.target)
        if slot is not None and slot.type.name == "List":
            return replace(node, target=n.Field(node.target, "list", span=node.target.span))
        if slot is not None:
            return replace(node, name="get")
        return node


def _is_text(node: n.Node, text: str) -> bool:
    return isinstance(node, n.Str) and node.parts == (text,)
