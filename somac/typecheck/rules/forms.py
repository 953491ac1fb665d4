"""Types the builtins for forms."""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.expansion.form_records import form_record
from .. import model as t
from ..context import BodyContext
from ..model import Type


def new_form(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `new_form`, whose first two arguments the loader has exchanged."""
    declarations = context.declarations
    match args:
        case values, n.Str(type=n.TypeRef() as form), *_:
            record = declarations.type(form_record(declarations.program, form))
            _check_values(context, values, context.type(values), record)
            return declarations.type(form)
    return t.ANY


def _check_values(context: BodyContext, node: n.Expr, given: Type, record: Type) -> None:
    """Check the initial values. Any may be missing, and a declared record may have others."""
    declarations = context.declarations
    wanted = declarations.fields(record) or {}
    for option in given.present.options:
        for name, value in (declarations.fields(option) or {}).items():
            if name in wanted:
                _check_value(context, node, name, value, wanted[name])
            elif not option.name:
                near = nearest(name, wanted)
                fix = f"write `{near}`" if near else f"use a field of {record}: {', '.join(wanted)}"
                context.reject(node, f"'{record}' has no field '{name}'", fix)


def _check_value(context: BodyContext, node: n.Expr, name: str, value: Type, wanted: Type) -> None:
    value, wanted = value.present, wanted.present
    if value.kind == wanted.kind == "List":
        _check_value(context, node, name, value.element, wanted.element)
    elif wanted.kind == "Record" and value.kind in t.MAPS:
        _check_values(context, node, value, wanted)
    elif value.kind != "Unit" and (misfit := context.declarations.misfit(value, wanted)):
        context.reject(node, f"field '{name}' of the form: {misfit.problem}", misfit.fix)


def bind_form(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `bind_form`. The runtime needs the declared type of the form."""
    declarations, form = context.declarations, context.type(args[0]).present
    record = form_record(declarations.program, n.TypeRef(form.name))
    if record is None:
        message = f"argument 1 of `bind_form`: expected a Form, got {form}"
        context.reject(args[0], message, "pass a parameter that is declared `Form<T>`")
        return t.ANY
    for row in args[1:2]:
        _check_values(context, row, context.type(row), declarations.type(record))
    return declarations.type(n.TypeRef(form.name))


def error_code(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `error_code`."""
    declarations, given = context.declarations, context.type(args[0]).present
    members = declarations.fields(given) or {}
    if not given.dynamic and not ("code" in members and members.keys() & {"texts", "errors"}):
        message = f"argument 1 of `error_code`: expected a FormField or a Form, got {given}"
        context.reject(args[0], message, "pass a field such as `form.fields.name`")
    return declarations.type(n.TypeRef("String", optional=True))


def with_error(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `with_error`. The result has the declared type, as it has lost its `value`."""
    declarations, form = context.declarations, context.type(args[0]).present
    for field in args[2:3]:
        _require_field(context, field, "argument 3 of `with_error`")
    if form.kind == "Record" and form_record(declarations.program, n.TypeRef(form.name)):
        return declarations.type(n.TypeRef(form.name))
    if not form.dynamic:
        message = f"argument 1 of `with_error`: expected a Form, got {form}"
        context.reject(args[0], message, "pass a `Form<T>` parameter, or the result of `new_form`")
    return t.ANY


def localize_field(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `localize_field`."""
    _require_field(context, args[0], "argument 1 of `localize_field`")
    return context.type(args[0]).present


def _require_field(context: BodyContext, field: n.Expr, place: str) -> None:
    kind = context.type(field)
    if not kind.dynamic and "texts" not in (context.declarations.fields(kind.present) or {}):
        message = f"{place}: expected a FormField, got {kind}"
        context.reject(field, message, "pass a field such as `form.fields.name`")


def hidden_fields(context: BodyContext, args: Sequence[n.Expr]) -> Type:
    """Type `hidden_fields`, whose result is markup."""
    for node in args[:1]:
        form = context.type(node).present
        is_form = form_record(context.declarations.program, n.TypeRef(form.name))
        if not (is_form or form.dynamic or form.kind == "Unit"):
            message = f"argument 1 of `hidden_fields`: expected a Form, got {form}"
            context.reject(node, message, "pass a `Form<T>` parameter, or the result of `new_form`")
    return t.ANY
