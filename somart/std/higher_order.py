"""Builtins that take a lambda, and their async variants, which await it.

Errors from the lambda propagate unchanged. `meant` is the name that the error for unsuitable
operands suggests: the closest match for a plain call, and none after a pipe.

These are explicit loops because a lambda may recurse into its own handler. Python's `any` and
`next` are C functions, and from Python 3.12 only a few hundred of those may be nested.
"""

from __future__ import annotations

from collections.abc import Iterable
from types import GeneratorType

from ..errors import type_error, undefined_function
from ..ops import truthy
from ..txn.preempt import paced
from ..values.value_types import Value
from .argument_checks import Args, is_function, require_args
from .maps import make_map


def _operands(name: str, args: Args, meant: str | None = None) -> tuple[Iterable[Value], Value]:
    """Return the List (or the lazy rows of `Slot.among`) and the function of a call.

    Other arguments raise the error for an undefined function.
    """
    if len(args) >= 2 and is_function(args[1]) and type(args[0]) in (list, GeneratorType):
        return paced(args[0]), getattr(args[1], "fn", args[1])
    raise undefined_function(name, meant)


def items(name: str, xs: Value, meant: str | None = None) -> list[Value]:
    """Return the List for a comprehension that replaces a call of the builtin `name`."""
    if type(xs) is list:
        return xs
    raise undefined_function(name, meant)


def _is_mapping(args: Args) -> bool:
    return len(args) >= 2 and type(args[0]) is list and is_function(args[1])


def map_(*args: Value) -> Value:
    """Evaluate `map(list, lambda)`. Any other arguments are the keys and values of a new Map."""
    if not _is_mapping(args):
        return make_map(*args)
    xs, f = _operands("map", args)
    return [f(x) for x in xs]


def filter_(*args: Value, meant: str | None = None) -> list[Value]:
    xs, f = _operands("filter", args, meant)
    return [x for x in xs if truthy(f(x))]


def find(*args: Value, meant: str | None = None) -> Value:
    xs, f = _operands("find", args, meant)
    for x in xs:
        if truthy(f(x)):
            return x
    return None


def any_(*args: Value, meant: str | None = None) -> bool:
    xs, f = _operands("any", args, meant)
    for x in xs:  # noqa: SIM110
        if truthy(f(x)):
            return True
    return False


def all_(*args: Value, meant: str | None = None) -> bool:
    xs, f = _operands("all", args, meant)
    for x in xs:  # noqa: SIM110
        if not truthy(f(x)):
            return False
    return True


def count(*args: Value, meant: str | None = None) -> int:
    xs, f = _operands("count", args, meant)
    hits = 0
    for x in xs:
        hits += truthy(f(x))
    return hits


def reduce(*args: Value, meant: str | None = None) -> Value:
    """Evaluate `reduce(list, initial, p => e)`. The lambda receives a Map of `acc` and `val`."""
    xs, acc, f = _reduce_operands(args, meant)
    for x in xs:
        acc = f({"acc": acc, "val": x})
    return acc


def _reduce_operands(args: Args, meant: str | None) -> tuple[Iterable[Value], Value, Value]:
    if not any(map(is_function, args)):
        raise undefined_function("reduce", meant)
    require_args(args, 3, "reduce expects (list, initial, lambda)")
    if type(args[0]) is not list:
        raise type_error("reduce: first argument must be a list")
    if not is_function(args[2]):
        raise type_error("reduce: third argument must be a lambda")
    return paced(args[0]), args[1], getattr(args[2], "fn", args[2])


# --- async variants, for lambdas that await -------------------------------------------------------


async def map_async(*args: Value) -> Value:
    if not _is_mapping(args):
        return make_map(*args)
    xs, f = _operands("map", args)
    return [await f(x) for x in xs]


async def filter_async(*args: Value, meant: str | None = None) -> list[Value]:
    xs, f = _operands("filter", args, meant)
    return [x for x in xs if truthy(await f(x))]


async def find_async(*args: Value, meant: str | None = None) -> Value:
    xs, f = _operands("find", args, meant)
    for x in xs:
        if truthy(await f(x)):
            return x
    return None


async def any_async(*args: Value, meant: str | None = None) -> bool:
    xs, f = _operands("any", args, meant)
    for x in xs:
        if truthy(await f(x)):
            return True
    return False


async def all_async(*args: Value, meant: str | None = None) -> bool:
    xs, f = _operands("all", args, meant)
    for x in xs:
        if not truthy(await f(x)):
            return False
    return True


async def count_async(*args: Value, meant: str | None = None) -> int:
    xs, f = _operands("count", args, meant)
    hits = 0
    for x in xs:
        hits += truthy(await f(x))
    return hits


async def reduce_async(*args: Value, meant: str | None = None) -> Value:
    xs, acc, f = _reduce_operands(args, meant)
    for x in xs:
        acc = await f({"acc": acc, "val": x})
    return acc
