"""The typing rules of calls: of handlers, variants and builtins, and by `later` and `emit`."""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS, ROW_STREAMS, has_trait
from ...frontend.declarations.migrations import result_label
from ...frontend.program import REQUEST
from ...resolve.access.audiences import options_of
from ...resolve.access.tenants import tenant_of
from ...resolve.annotations.routes import ERROR_HANDLER
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, LocalCall, VariantCall
from .. import model as t
from ..context import BodyContext
from ..conversions import Action, Conversion
from ..model import Type
from .builtin_arguments import check_arguments
from .builtin_calls import builtin_call
from .generics import generic_result, variables

_UNUSABLE_DUE_TIME = "A498"


def call(context: BodyContext, node: n.Call) -> Type:
    """Return the type of a call."""
    name, args = node.name, node.args
    _audience(context, node)
    target = context.resolution.call(context.body, node)
    if isinstance(target, BuiltinCall) and name != "delegate":
        found = builtin_call(context, node, target.builtin, args)
        if has_trait(name, "sends"):
            for argument in args:
                context.send(argument)
        if has_trait(name, "copies-fields") or (isinstance(node, n.MapLit) and found.kind == "Map"):
            context.note_lost_types(node, found, args)
        contents = args[:1] if name in ROW_STREAMS else args[:0]
        if name == "response":
            contents = args[1:2]
        for content in contents:
            context.sends_untyped |= t.has_untyped_part(context.type(content))
            sent = (
                _convert_body(context, *args[:2]) if name == "response" else context.type(content)
            )
            context.convert_last(node, Action.RESPOND, context.declarations.layouts.of(sent))
        return found
    for argument in args:
        context.infer(argument)
    if isinstance(target, HandlerCall):
        found = _handler_call(context, target.body, args, converts=True)
        if found.kind == "Never" or context.signatures.always_fails(target.body):
            context.flow.reachable = False
            return t.NEVER
        layouts, handler = context.declarations.layouts, target.body.handler
        if layouts.renamed and handler and handler.response and not found.absence:
            for sent in (part for part in found.parts if not part.dynamic):
                context.convert_last(node, Action.RESPOND, layouts.of(sent) or "Any")
        return found
    if isinstance(target, LocalCall) and args:
        given = context.type(args[0]) if len(args) == 1 else t.tuple_of(map(context.type, args))
        function = context.flow.get(target.var) or t.ANY
        if any(one.kind not in ("Lambda", "Any") for one in function.options):
            fix = "use a lambda"
            if name in BUILTINS:
                fix = f"rename the variable '{name}', which hides the builtin"
            return context.reject(node, f"cannot call a value of type {function}", fix)
        if any(option.stored for option in function.options):
            context.facts.stored_calls.add(id(node))
        return context.call_lambda(function, given, False)
    if isinstance(target, VariantCall):
        for argument, ref in zip(args, target.info.decl.types, strict=False):
            context.expect(argument, context.declarations.type(ref), f"value of '{name}'")
        return Type("Variant", target.info.type_name, declared=True)
    if isinstance(target, BuiltinCall):
        check_arguments(context, target.builtin, args, applies_lambda=False)
    if isinstance(target, BuiltinCall) and None not in map(literal_string, args[:2]):
        for body in context.resolution.delegates(context.body.cell, args):
            found = _handler_call(context, body, args[2:])
            return t.ANY if found.dynamic else found
    return t.ANY


def _convert_body(context: BodyContext, status: n.Expr, content: n.Expr) -> Type:
    """Convert a body that may be an error to the `T` of `Response<T>`, and return its type.

    The check of a handler's result converts only successful responses.
    """
    handler, declarations, given = context.body.handler, context.declarations, context.type(content)
    if not (handler and handler.response) or handler.type_params:
        return given
    wanted = declarations.type(handler.returns)
    if not t.is_specific(wanted):
        return given
    how = Conversion(Action.CHECK, wanted, result_label(handler.name), omit=True, returned=True)
    if ERROR_HANDLER not in handler.annotations:
        is_record = declarations.fields(given) is not None
        if isinstance(status, n.Int) or not is_record or declarations.misfit(given, wanted):
            return given
    for leaf, kind in context.results(content):
        context.coerce(leaf, kind, how)
    return wanted


def _handler_call(
    context: BodyContext, callee: Body, args: Sequence[n.Expr], converts: bool = False
) -> Type:
    if not callee.takes(len(args)):
        return t.ANY
    _check_arguments(context, callee, args, converts)
    signatures = context.signatures
    for bodies in (signatures.responding, signatures.sending):
        if id(callee.root) in bodies:
            bodies.add(id(context.body.root))
    for slot in tuple(signatures.deleted.get(id(callee.root), ())):
        context.note_deletion(slot)
    found = signatures.result(callee)
    if callee.handler and callee.handler.type_params:
        result = generic_result(context, callee, args)
        is_inferred = not callee.handler.returns and not result.dynamic
        if is_inferred or (callee.handler.returns and not found.members):
            found = result
    if found.is_response:
        return found.present if context.body.is_test else found
    if context.body.is_test and not found.dynamic:  # a test knows which outcome it has arranged
        is_declared = context.declarations.result_ref(callee) is not None
        return t.ANY if found.members or not is_declared else found
    return found


def _check_arguments(
    context: BodyContext, callee: Body, args: Sequence[n.Expr], converts: bool = False
) -> None:
    """Report the first wrong argument only, as swapping two is a single mistake."""
    handler, fits = callee.handler, True
    if handler is None or not handler.takes(len(args)):
        return
    accepted, caller = context.declarations.accepted(handler), context.body.handler
    is_button = bool(handler.routes and caller and caller.page_role == n.BUTTON_POST)
    for argument, param, wanted in zip(args, handler.params, accepted, strict=False):
        if context.declarations.has_variables and variables(context.declarations, wanted):
            continue  # these are the callee's, and the pass without variables checks the rest
        label = f"parameter '{param.name}' of '{handler.name}'"
        is_generic = bool(handler.type_params) and id(callee.root) not in context.signatures.sending
        keeps_type = is_generic or param.type.name == REQUEST
        fits = fits and context.expect(argument, wanted, label, converts, keeps_type)
        if fits and is_button and _has_constrained_fields(context, param.type):
            # The route may rely on them, and `{ ...row, qty: 0 }` has the right type all the same.
            context.facts.conversions[id(argument)] = Conversion(Action.CHECK, wanted, label)


def _has_constrained_fields(
    context: BodyContext, declared: n.TypeRef, outer: tuple[str, ...] = ()
) -> bool:
    program = context.resolution.program
    if declared.name in outer:
        return False
    record = program.records.get(declared.name)
    parts = (
        [*declared.args, *(field.type for field in record.fields)] if record else [*declared.args]
    )
    for variant in program.sums.get(declared.name, {}).values():
        parts += (*variant.types, *dict(variant.fields).values())
    inside = (*outer, declared.name) if not declared.args else outer
    return any(x.constraints or _has_constrained_fields(context, x, inside) for x in parts)


def record(context: BodyContext, node: n.Record) -> Type:
    """Return the type of `Name { … }`, which is a variant, a record or an undeclared Map."""
    declarations, program = context.declarations, context.resolution.program
    fields = {name: context.infer(value)._replace(origin=value.span) for name, value in node.fields}
    info = program.variants.get(node.name)
    if info is not None:
        declared = dict(info.decl.fields)
        for name, value in node.fields:
            wanted = declarations.type(declared.get(name))
            context.expect(value, wanted, f"field '{name}' of '{node.name}'")
        return Type("Variant", info.type_name, declared=True)
    found = context.facts.types[id(node)] = t.shape(fields, node.span)
    if node.name not in program.records:
        return found
    wanted = declarations.type(n.TypeRef(node.name))
    context.expect(node, wanted, "record literal")
    return wanted


def later(context: BodyContext, node: n.Later) -> Type:
    """Check the arguments and options of a job."""
    for argument in node.args:
        context.infer(argument)
    callee = context.resolution.handler(context.body.cell, node.name)
    if callee is not None:
        _check_arguments(context, callee, node.args)
    _audience(context, node)
    for option in node.options:
        context.infer(option.value)
        if option.word in ("in", "at"):
            _check_due_time(context, option)
        elif option.word == n.TENANT and (tenant := tenant_of(context.resolution.program)):
            key = context.declarations.slot_key(tenant.slot)
            context.expect(option.value, key, "option `tenant`")
    return t.UNIT


def _check_due_time(context: BodyContext, option: n.Option) -> None:
    """Check the delay or the time of a job, which is also that of a workflow's wait."""
    given = context.type(option.value)
    if given.kind != "String":
        context.expect(option.value, t.FLOAT, f"option `{option.word}`")
    elif option.word == "in":
        message = f"a delay is a duration, so this {given.format or 'String'} fails"
        fix = "write a duration such as `3d`, or wait for a time with `at` or `sleep until`"
        context.trap(_UNUSABLE_DUE_TIME, option.value, given, message, fix)
    elif given.format not in ("", "DateTime"):
        message = f"a due time is a DateTime, so this {given.format} fails"
        fix = 'choose a time and a zone, as in `datetime(day, "Europe/Zurich")`'
        context.trap(_UNUSABLE_DUE_TIME, option.value, given, message, fix)


def emit(context: BodyContext, node: n.Emit) -> Type:
    """Check the arguments of a signal against each handler that receives it."""
    for argument in node.args:
        context.infer(argument)
        context.send(argument, Action.SIGNAL)
    _audience(context, node)
    for receiver in context.resolution.receivers(context.body.cell, node.name):
        _handler_call(context, receiver, node.args)
    return t.UNIT


def _audience(context: BodyContext, node: n.Node) -> None:
    """Check the rows that a job or an event names, and the channels of an event."""
    for audience in options_of(node):
        if audience.value is not None:
            given = context.infer(audience.value)
            if audience.kind == n.CHANNELS and not given.dynamic:
                wanted = t.list_of(t.STRING) if given.kind == "List" else t.STRING
                context.expect(audience.value, wanted, "option `to`")
            if slot := context.resolution.find_slot(context.body.cell, audience.slot):
                row = context.declarations.type(slot[1].type).element
                context.expect(audience.value, row.optional(), f"a row of '{audience.slot}'")
