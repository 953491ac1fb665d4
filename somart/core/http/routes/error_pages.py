"""Keeps an error value from being sent as a successful page (design/web-pages.md)."""

from ...txn.outcomes.error_values import unhandled_error
from ...txn.transaction import CURRENT
from ...validation.results import is_response
from ...values import Value, text
from ...values.markup import escaped, is_markup, plain
from ...values.response_marker import response_property


def unless_error_page(result: Value) -> Value:
    """Return a handler's result. Raises SomaError if it presents an error value as a success."""
    transaction = CURRENT.get()
    if not transaction.error_values:
        return result
    body = successful_body(result)
    for error in transaction.error_values:
        if body is error or _prints(body, error):
            raise unhandled_error(error)
    return result


def successful_body(result: Value) -> Value:
    """Return the HTML of markup or the body of a successful response, and otherwise None."""
    if is_markup(result):
        return plain(result)
    if is_response(result) and text(response_property(result, "status")).startswith("2"):
        return plain(response_property(result, "body"))
    return None


def _prints(body: Value, error: Value) -> bool:
    """Return whether a body contains a whole error. Showing only its message is deliberate."""
    printed = text(error)
    if type(body) is bytes:
        return printed.encode("utf-8", "replace") in body
    return type(body) is str and (printed in body or escaped(printed) in body)
