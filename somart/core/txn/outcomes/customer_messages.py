"""Words an error for the person who has filled in a form.

A page translates by looking up a whole sentence, so none of these has a varying part.
"""

from ...errors import CONFLICT, SomaError, error_status
from ...values import Value

_BY_STATUS = {
    401: "Your session has ended.",
    403: "You are not allowed to do this.",
    404: "This no longer exists.",
    409: "This is not possible at the moment.",
    413: "This is too large.",
    422: "Some of these values are not valid.",
    429: "Too many attempts. Try again later.",
    503: "The service is not available. Try again in a moment.",
    504: "It is not known whether this was saved.",
}
_BUSY = "Others are changing this at the same time. Try again."


def status_message(status: int) -> str:
    """Return the sentence for an error of which only the status may be told."""
    other = "This request cannot be processed." if status < 500 else "Something went wrong."
    return _BY_STATUS.get(status, other)


def customer_message(error: SomaError) -> str:
    """Return the program's own text for an error, or else a sentence that names no slot."""
    status = error_status(error)
    reason: Value = error.value.get("error") if type(error.value) is dict else error.value
    if type(reason) is str:
        return reason
    if status >= 500:
        return status_message(status)
    if error.stored and error.client_message:  # it tells how many items of an `each` are stored
        return error.client_message
    if error.sentence:
        return error.sentence
    if error.required_reason and error.value is None:
        return error.required_reason
    return _BUSY if error.kind == CONFLICT else status_message(status)
