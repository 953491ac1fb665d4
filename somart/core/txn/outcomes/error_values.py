"""The errors that builtins such as `read_file` return as Maps (design/web-pages.md)."""

from ...errors import SomaError, type_error
from ...values import Value
from ..transaction import CURRENT

_REMEMBERED = 16
"""A page is searched for each error, so a loop of failing calls keeps only the latest."""


def returned_error(error: dict[str, Value]) -> dict[str, Value]:
    """Note that a builtin returns `error` in place of its result, and return it."""
    if (transaction := CURRENT.get(None)) is not None:
        transaction.error_values = (*transaction.error_values, error)[-_REMEMBERED:]
    return error


def unhandled_error(error: Value) -> SomaError:
    """Return the failure of a call that would send an error value as a success."""
    return type_error(
        f"a successful response would contain an error value ({error['error']}):"
        " test the value before using it, or respond with a status of 400 or above"
    )
