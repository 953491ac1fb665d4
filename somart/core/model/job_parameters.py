"""Binds the stored arguments of a job to the parameters that its handler has now."""

from collections.abc import Sequence

from ..errors import SomaError
from ..values import Value
from .program_spec import HandlerInfo


def bind_arguments(info: HandlerInfo, params: Sequence[str], args: Sequence[Value]) -> list[Value]:
    """Return the arguments in the order of the parameters, less omitted trailing ones.

    Arguments without names, and those whose parameters were only renamed, go by position.
    """
    named = dict(zip(params, args, strict=False))
    unknown = [name for name in named if name not in info.params]
    is_renamed = len(args) == len(info.params) and all(
        name in unknown or name == new for name, new in zip(named, info.params, strict=False)
    )
    if not named or is_renamed:
        info.check_count(len(args))
        return list(args)
    if unknown:
        raise SomaError(f"{info.name}() has no parameter `{unknown[0]}`")
    for name in info.params:
        if name not in named and not info.is_optional(name):
            raise SomaError(f"{info.name}() requires `{name}`, which the job does not have")
    count = max(map(info.params.index, named)) + 1
    return [named.get(name, info.defaults.get(name)) for name in info.params[:count]]
