"""Binding of positional and keyword arguments from Python to a handler's parameters."""

from collections.abc import Mapping, Sequence

from ..errors import SomaError, stack_overflow, type_error, wrong_arity
from ..values import Value
from ..values.from_python import from_python
from .handler_signature import HandlerContract, ValidationError
from .python_values import as_declared


def arguments_of(
    contract: HandlerContract, args: Sequence[object], named: Mapping[str, object]
) -> list[Value]:
    """Return copies of the arguments in their declared types. Raises SomaError if invalid."""
    params = contract.params
    if len(args) > len(params):
        raise wrong_arity(contract.name, len(params), len(args))
    given = dict(zip(params, args, strict=False))
    for name in named:
        if name in given or name not in params:
            why = "was given twice" if name in given else "is not one of its parameters"
            raise type_error(f"{contract.name}({', '.join(params)}): '{name}' {why}")
    try:
        values = from_python({**given, **named}, keeps_classes=True)
        kinds = dict(contract.typed_params)
        return contract.named({name: as_declared(kinds[name], values[name]) for name in values})
    except ValidationError as invalid:
        raise SomaError(str(invalid)) from invalid
    except RecursionError:  # a list that contains itself
        raise stack_overflow() from None
