"""Moves the named arguments of a call, `search(text, limit: 3)`, to their positions."""

from collections.abc import Callable, Sequence

from .. import nodes as n
from ..base.spelling import nearest
from ..syntax.printer import params_text

Argument = n.Expr | n.NamedArgument


class InvalidArguments(Exception):
    """The arguments are a message, the node that it is about, and a fix."""


def named_arguments(args: Sequence[Argument]) -> list[n.NamedArgument]:
    """Return the arguments that have a name."""
    return [argument for argument in args if isinstance(argument, n.NamedArgument)]


def in_position(
    call: n.Call | n.Later, params: Sequence[n.Param], default: Callable[[n.Param], n.Expr]
) -> tuple[n.Expr, ...]:
    """Return the arguments in the order of `params`, with the `default` of each skipped one."""
    named, names = named_arguments(call.args), [param.name for param in params]
    leading = call.args[: len(call.args) - len(named)]
    signature = f"the parameters are ({params_text(params)})"
    if early := named_arguments(leading):
        message = f"an argument without a name follows '{early[0].name}'"
        raise InvalidArguments(message, early[0], "put the named arguments last")
    values = dict(zip(names, leading, strict=False))
    for argument in named:
        if argument.name not in names:
            near = nearest(argument.name, names)
            message = f"'{call.name}' has no parameter '{argument.name}'"
            raise InvalidArguments(message, argument, f"write `{near}`" if near else signature)
        if argument.name in values:
            message = f"parameter '{argument.name}' of '{call.name}' is given twice"
            raise InvalidArguments(message, argument, signature)
        values[argument.name] = argument.value
    for param in params:
        if param.name not in values and not param.may_be_missing:
            message = f"parameter '{param.name}' of '{call.name}' is missing"
            raise InvalidArguments(message, call, signature)
    needed = max(at for at, p in enumerate(params) if p.name in values)
    return tuple(values.get(param.name) or default(param) for param in params[: needed + 1])
