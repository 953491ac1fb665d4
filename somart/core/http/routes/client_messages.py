"""Words the runtime's rejections for clients, who do not know a program's slots and constructs."""

from ...errors import CONFLICT, FINAL, REQUIRE_FAILED, SomaError
from ...values import text

_BY_KIND = {
    REQUIRE_FAILED: "the request conflicts with the current data",
    CONFLICT: "the request conflicts with concurrent requests: try again",
    FINAL: "this resource does not support HEAD",
}


def client_message(error: SomaError) -> str | None:
    """Return the text that replaces an error's message, or None if it needs none.

    A rejection that has no wording for clients gets a fixed text, so a new one cannot leak.
    """
    if error.value is not None or error.is_concealed:
        return None
    return error.client_message or error.required_reason or _BY_KIND.get(error.kind)


def reason_of(error: SomaError) -> str:
    """Return the VALUE of `require … else STATUS VALUE` as a text."""
    value = error.value
    has_text = type(value) is dict and type(value.get("error")) is str
    return text(value["error"] if has_text else value)
