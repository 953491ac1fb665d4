"""The operators that generated code calls when operand types are known only at run time.

See docs/reference/language.md for the rules. Each operator tests its common case first. Those that
walk a List or Map may pause.
"""

from collections.abc import Callable, Iterable
from contextvars import ContextVar
from decimal import Decimal
from inspect import iscoroutinefunction
from typing import NoReturn

from .base.pacing import walked
from .base.secret_text import without_settings
from .errors import (
    CONSTRAINT_VIOLATED,
    REQUIRE_FAILED,
    TYPE,
    Blame,
    SomaError,
    as_soma_error,
    require_failed,
    type_error,
    undefined_function,
    wrong_arity,
)
from .values import I64_MAX, I64_MIN, debug, string_format
from .values.arithmetic import (
    add_slow,
    divide_ints,
    divide_slow,
    modulo_slow,
    multiply_slow,
    subtract_slow,
    truncated_quotient,
    truncated_remainder,
)
from .values.compare import comparable, deciding_pair, equal, incomparable, order
from .values.decimals import checked
from .values.each_steps import Steps, resumable, within, within_async
from .values.field_access import argument, entry, field, index, method, own_field
from .values.number_coercion import as_int
from .values.numbers import int_to_float
from .values.string_format import excerpt
from .values.string_order import sortable
from .values.value_types import Lambda, Value

__all__ = [
    "add",
    "apply",
    "argument",
    "assign_div",
    "call",
    "constraint",
    "div",
    "ensure",
    "entry",
    "eq",
    "fail",
    "failed",
    "field",
    "ge",
    "gt",
    "in_range",
    "in_steps",
    "index",
    "int_div",
    "int_mod",
    "int_range",
    "iterate",
    "le",
    "loose_eq",
    "loose_ne",
    "lt",
    "matches",
    "method",
    "mod",
    "mul",
    "ne",
    "neg",
    "not_",
    "own_field",
    "propagates",
    "resumable",
    "sub",
    "succeeded",
    "text",
    "trunc_div",
    "truthy",
    "tuple_ge",
    "tuple_gt",
    "tuple_le",
    "tuple_lt",
    "uncallable",
    "unwrap",
    "violated",
    "within",
    "within_async",
]


def text(v: Value) -> str:
    """Return the printed form of a value. Unlike `values.text`, this may pause."""
    if type(v) is int:  # ids in keys are the commonest case
        return string_format.int_text(v)
    return v if type(v) is str else string_format.text(v, walked)


# --- arithmetic ----------------------------------------------------------------------------------


def add(a: Value, b: Value) -> Value:
    """Evaluate `a + b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is str or kind is float):
        return a + b
    return add_slow(a, b)


def sub(a: Value, b: Value) -> Value:
    """Evaluate `a - b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a - b
    return subtract_slow(a, b)


def mul(a: Value, b: Value) -> Value:
    """Evaluate `a * b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a * b
    return multiply_slow(a, b)


def div(a: Value, b: Value) -> Value:
    """Evaluate `a / b`. Two Ints with an exact quotient give an Int."""
    if type(a) is int and type(b) is int:
        return int_div(a, b)
    return divide_slow(a, b)


def mod(a: Value, b: Value) -> Value:
    """Evaluate `a % b`. The result has the sign of the left operand."""
    if type(a) is int and type(b) is int:
        return a % b if a >= 0 and b > 0 else truncated_remainder(a, b)
    return modulo_slow(a, b)


def neg(v: Value) -> Value:
    """Evaluate `-v` as `0 - v`."""
    return sub(0, v)


def assign_div(a: Value, b: Value) -> Value:
    """Evaluate the division in `x = x / e`. Two Ints truncate, so that digit loops terminate."""
    if type(a) is int and type(b) is int:
        return truncated_quotient(a, b)
    return divide_slow(a, b)


def int_div(a: int, b: int) -> int | float:
    """Evaluate `a / b` for Ints."""
    if b > 0 and I64_MIN <= a <= I64_MAX and b <= I64_MAX:
        return a / b if a % b else a // b
    return divide_ints(a, b)


def int_mod(a: int, b: int) -> int:
    """Evaluate `a % b` for Ints."""
    return a % b if a >= 0 and b > 0 else truncated_remainder(a, b)


def trunc_div(a: int, b: int) -> int:
    """Return the quotient of two Ints, rounded toward zero."""
    return a // b if a >= 0 and b > 0 else truncated_quotient(a, b)


# --- comparison ----------------------------------------------------------------------------------


def eq(a: Value, b: Value) -> bool:
    """Evaluate `a == b`. Lists and Maps compare structurally; incompatible types are an error."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is str or kind is bool or kind is float):
        return a == b  # type: ignore[no-any-return]
    if b is None:
        return a is None
    if kind is list is type(b) and not b:
        return not a
    if comparable(a, b):
        return equal(a, b, walked)
    raise incomparable(a, b)


def ne(a: Value, b: Value) -> bool:
    """Evaluate `a != b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is str or kind is bool or kind is float):
        return a != b  # type: ignore[no-any-return]
    if comparable(a, b):
        return not equal(a, b, walked)
    raise incomparable(a, b)


def lt(a: Value, b: Value) -> bool:
    """Evaluate `a < b`, which is false if either operand is `()`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a < b  # type: ignore[no-any-return]
    if kind is str is type(b):
        return sortable(a) < sortable(b)
    return order(a, b) == -1


def gt(a: Value, b: Value) -> bool:
    """Evaluate `a > b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a > b  # type: ignore[no-any-return]
    if kind is str is type(b):
        return sortable(a) > sortable(b)
    return order(a, b) == 1


def le(a: Value, b: Value) -> bool:
    """Evaluate `a <= b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a <= b  # type: ignore[no-any-return]
    if kind is str is type(b):
        return sortable(a) <= sortable(b)
    return order(a, b) in (-1, 0)


def ge(a: Value, b: Value) -> bool:
    """Evaluate `a >= b`."""
    kind = type(a)
    if kind is type(b) and (kind is int or kind is float):
        return a >= b  # type: ignore[no-any-return]
    if kind is str is type(b):
        return sortable(a) >= sortable(b)
    return order(a, b) in (0, 1)


def _by_component(compare: Callable[[Value, Value], bool]) -> Callable[[Value, Value], bool]:
    """Extend an ordering to tuples. Without tuples, ordering two Lists remains an error."""

    def compare_tuples(a: Value, b: Value) -> bool:
        if type(a) is not list or type(b) is not list:
            return compare(a, b)
        differing = ((x, y) for x, y in zip(walked(a), b, strict=False) if ne(x, y))
        return compare_tuples(*deciding_pair(differing, a, b))

    return compare_tuples


tuple_lt, tuple_gt, tuple_le, tuple_ge = map(_by_component, (lt, gt, le, ge))


def loose_eq(a: Value, b: Value) -> bool:
    """Evaluate `==` in a transition guard, where values of incompatible types are unequal."""
    return equal(a, b, walked)


def loose_ne(a: Value, b: Value) -> bool:
    """Evaluate `!=` in a transition guard."""
    return not equal(a, b, walked)


# --- truth values ---------------------------------------------------------------------------------


def truthy(v: Value) -> bool:
    """Return the truth value of `v`.

    False are `false`, `()`, an Int or Decimal zero, `""`, `[]` and empty Bytes.
    """
    kind = type(v)
    if kind is bool:
        return v  # type: ignore[no-any-return]
    if kind is int or kind is str or kind is list or kind is bytes or kind is Decimal:
        return bool(v)
    return v is not None


def not_(v: Value) -> bool:
    """Evaluate `!v` for a Bool, an Int or a Decimal."""
    if type(v) is bool or type(v) is int or type(v) is Decimal:
        return not v
    raise type_error(f"expected Bool, got {debug(v)}")


def condition(v: Value) -> bool:
    """Return a dynamic value that is used as a condition, which must be a Bool."""
    if type(v) is bool:
        return v
    raise type_error(f"a condition must be a Bool, got {excerpt(v)}; compare it, as in `x != ()`")


def constraint(v: Value) -> bool:
    """Evaluate a `require` constraint as `v == true`, including that comparison's errors."""
    return eq(v, True)


def ensure(v: Value) -> None:
    """Check a condition that a workflow relies on: raise `require failed: …` unless it holds."""
    if not truthy(v):
        raise require_failed("ensure postcondition failed")


def rejected(status: int, value: Value, *at: str | int) -> SomaError:
    """Return the error of `require … else STATUS VALUE at PATH`, which carries all three."""
    error = require_failed(f"{text(value)}{CONSTRAINT_VIOLATED}")
    error.status, error.value = status, without_settings(value) if type(value) is str else value
    if at:
        reason = error.value.get("error") if type(value) is dict else error.value
        message = reason if type(reason) is str else "Enter a valid value."
        error.blamed = (Blame(at, "custom", message),)
    return error


# --- declared types -------------------------------------------------------------------------------


def typed[T](v: Value) -> T:  # type: ignore[type-var]
    """Cast a value to the type that its destination declares. Only mypy needs this."""
    return v  # type: ignore[no-any-return]


def as_decimal(v: Value) -> Value:
    """Convert an Int that stands for a Decimal. Other values are unchanged."""
    return checked(Decimal(v)) if type(v) is int else v


def as_float(v: Value) -> Value:
    """Convert an Int that stands for a Float. Other values are unchanged."""
    return int_to_float(v) if type(v) is int else v


def by_int_keys(v: Value) -> Value:
    """Return the entries of a `Map<Int, T>` under Int keys in numeric order, to list them."""
    return {int(key): v[key] for key in walked(sorted(v, key=int))}


# --- control flow ---------------------------------------------------------------------------------


def iterate(v: Value) -> Iterable[Value]:
    """Return the elements that `for` visits: List items, Map entries, lines, or `v` itself once."""
    kind = type(v)
    if kind is list:
        return v  # type: ignore[no-any-return]
    if kind is dict:
        return [{"key": key, "value": value} for key, value in walked(v.items())]
    if kind is str and "\n" in v:
        lines = [line.removesuffix("\r") for line in walked(v.split("\n"))]
        return [line for line in walked(lines) if line]
    return (v,)


def int_range(start: Value, end: Value) -> range:
    """Return the Ints that a `for` over `range` visits, without the memory of a List."""
    return range(as_int(start, "range"), as_int(end, "range"))


in_steps = Steps
"""The plan of remaining work that a handler returns at its `each`."""


def matches(v: Value, literal: Value) -> bool:
    """Match a literal pattern by equality. Different types do not match, except Int and Float."""
    return equal(v, literal)


def no_arm(v: Value) -> SomaError:
    """Return the error of an exhaustive `match` whose subject has another type or version."""
    return type_error(f"no arm of this `match` matches {excerpt(v)}")


def in_range(v: Value, low: int, high: int) -> bool:
    """Match an inclusive range pattern. Only numbers match."""
    return type(v) in (int, float, Decimal) and low <= v <= high


def call(f: Value, argument: Value, name: str = "", meant: str | None = None) -> Value:
    """Call the lambda in the variable `name`. If it is not one, the error suggests `meant`."""
    if type(f) is Lambda:
        return f.fn(argument)
    raise undefined_function(name, meant)


def apply(f: Value, arguments: list[Value], name: str, meant: str | None = None) -> Value:
    """Call the lambda in the variable `name` with several arguments, which it takes as a List."""
    if type(f) is Lambda and f.param.count(",") + 1 == len(arguments):
        return f.fn(arguments)
    raise uncallable(f, name, len(arguments), meant)


def awaiting(f: Value) -> Value:
    """Return a lambda that can be awaited, as a variable may hold one that never waits."""
    if type(f) is not Lambda or iscoroutinefunction(f.fn):
        return f

    async def run(argument: Value) -> Value:
        return f.fn(argument)

    return Lambda(f.param, run)


def uncallable(f: Value, name: str, got: int, meant: str | None = None) -> SomaError:
    """Return the error for calling a variable with the wrong number of arguments."""
    if type(f) is Lambda:
        return wrong_arity(name, f.param.count(",") + 1, got)
    return undefined_function(name, meant)


PROPAGATES: ContextVar[Callable[[dict[str, Value]], bool] | None] = ContextVar(
    "somart_propagates", default=None
)
"""Decides about a Map with an `error` in a job, which knows the responses that were successful."""


def propagates(v: Value) -> bool:
    """Return whether `v?` returns from the handler: `v` is a Map whose `error` is not `()`."""
    if type(v) is not dict or v.get("error") is None:
        return False
    rule = PROPAGATES.get()
    return rule is None or rule(v)


def unwrap(v: Value) -> Value:
    """Return the value of a `v?` that does not propagate: its `value` entry, or else `v` itself."""
    return v.get("value", v) if type(v) is dict else v


def succeeded(v: Value) -> Value:
    """Return the result Map of a successful `try`."""
    return {"value": v, "error": None}


def failed(error: BaseException) -> Value:
    """Return the result Map of a failed `try`. Python errors get their Soma message."""
    return {"value": None, "error": str(as_soma_error(error))}


def violated(error: BaseException) -> bool:
    """Return False for an invariant that fails on its values. Raise a storage error or the like."""
    if as_soma_error(error).kind not in (TYPE, REQUIRE_FAILED):
        raise error
    return False


def fail(error: SomaError) -> NoReturn:
    """Raise `error` from within an expression."""
    raise error
