"""A `reduce` whose result has the static type of its initial value."""

from typing import overload

from ...values import Value
from ..containers import higher_order


@overload
def reduce[T](xs: Value, start: T, f: Value, /) -> T: ...
@overload
def reduce(*args: Value) -> Value: ...
def reduce(*args: Value) -> Value:
    """Evaluate `reduce(list, initial, p => e)`. The lambda receives a Map of `acc` and `val`."""
    return higher_order.reduce(*args)
