"""Builtins that take a lambda, and their async variants, which await it.

Errors from the lambda propagate unchanged. `meant` is the name that the error for unsuitable
operands suggests: the closest match for a plain call, and none after a pipe.

These are explicit loops because a lambda may recurse into its own handler. Python's `any` and
`next` are C functions, and from Python 3.12 only a few hundred of those may be nested.
"""

from collections.abc import Iterable
from itertools import islice
from types import GeneratorType

from ...errors import type_error, undefined_function
from ...ops import truthy
from ...txn.preempt import paced
from ...txn.prefetch import batching
from ...txn.prefetch.read_ahead import KeyCollector, batch_sizes
from ...txn.prefetch.read_ahead import items as with_read_ahead
from ...values.argument_checks import Args, is_function, require_args
from ...values.value_types import Lambda, Value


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


def map_(*args: Value, meant: str | None = None) -> list[Value]:
    xs, f = _operands("map", args, meant)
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
    """Evaluate `reduce(list, initial, (acc, val) => e)`. The lambda takes a Map of both apart."""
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
    check_reducer(args[2])
    return paced(args[0]), args[1], getattr(args[2], "fn", args[2])


def check_reducer(function: Value) -> None:
    """Reject a lambda with one parameter, which would see how `reduce` passes its two values."""
    if type(function) is Lambda and "," not in function.param:
        raise type_error("reduce: the lambda must have two parameters, as in `(total, x) => …`")


# --- async variants, for lambdas that await -------------------------------------------------------


def _async_operands(name: str, args: Args, meant: str | None) -> tuple[Iterable[Value], Lambda]:
    _, f = _operands(name, args, meant)
    return args[0], args[1] if type(args[1]) is Lambda else Lambda("", f)


async def _search(xs: Iterable[Value], f: Lambda, test: batching.Test) -> list[Value]:
    """Return the first item whose result passes `test` as a List of one, or an empty List."""
    rest, sizes = iter(xs), batch_sizes(may_stop=True)
    while batch := list(islice(rest, next(sizes))):
        results = await batching.apply(f, batch, 1, test)
        if test(results[-1]):
            return [batch[len(results) - 1]]
    return []


async def map_async(*args: Value, meant: str | None = None) -> Value:
    xs, f = _async_operands("map", args, meant)
    return await batching.apply(f, xs)


async def filter_async(*args: Value, meant: str | None = None) -> list[Value]:
    xs, f = _async_operands("filter", args, meant)
    xs = list(xs)
    return [x for x, result in zip(xs, await batching.apply(f, xs), strict=True) if truthy(result)]


async def find_async(*args: Value, meant: str | None = None) -> Value:
    found = await _search(*_async_operands("find", args, meant), truthy)
    return found[0] if found else None


async def any_async(*args: Value, meant: str | None = None) -> bool:
    return bool(await _search(*_async_operands("any", args, meant), truthy))


async def all_async(*args: Value, meant: str | None = None) -> bool:
    return not await _search(*_async_operands("all", args, meant), lambda x: not truthy(x))


async def count_async(*args: Value, meant: str | None = None) -> int:
    xs, f = _async_operands("count", args, meant)
    return sum(map(truthy, await batching.apply(f, xs)))


async def reduce_async(*args: Value, meant: str | None = None) -> Value:
    xs, acc, f = _reduce_operands(args, meant)
    if keys := getattr(args[2], "keys", ()):
        xs = paced(with_read_ahead(args[0], _reducer_keys, keys))
    for x in xs:
        acc = await f({"acc": acc, "val": x})
    return acc


def _reducer_keys(collector: KeyCollector, keys: list[Value], item: Value) -> None:
    collector.call(*keys, {"acc": None, "val": item})
