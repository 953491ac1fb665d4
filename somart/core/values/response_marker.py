"""Markers that distinguish HTTP responses built by the program from Maps that are only data.

`response`, `html`, `redirect` and `sse` return Maps with a key such as `_status`. A client could
store an equal key and so control the response to the next reader. Markers are therefore compared by
identity: Python interns these string constants, but creates a new object for each string that it
reads from input.
"""

from typing import Any

STATUS = "_status"
STREAM = "_sse"
PROGRESS_STREAM = "_progress"
"""Beside `STREAM`: the cell and the name of the progress stream to follow."""
FIRST_ERROR_STATUS = 400
REDIRECT_STATUSES = (301, 302, 303, 307, 308)
SET_COOKIE = "set-cookie"
"""The only header that may be repeated, in which case its value is a List."""
NOTICE_COOKIE = "soma_notice"
"""Carries what a page says after a post."""


def has_marker(value: dict[str, Any], mark: str) -> bool:
    """Return whether the program itself put `mark` (`STATUS` or `STREAM`) into a Map."""
    return mark in value and any(key is mark for key in value)


def has_error_status(value: Any) -> bool:
    """Return whether a value is a response with a status of 400 or above, which may be a String."""
    if type(value) is not dict or not has_marker(value, STATUS):
        return False
    status = str(value[STATUS])
    return status.isdecimal() and int(status) >= FIRST_ERROR_STATUS


def response_property(response: dict[str, Any], name: str) -> Any:
    """Return the `status`, the `body` or the `headers`, by their lowercase names, of a response."""
    if name != "headers":
        return response.get(STATUS, 200) if name == "status" else response.get("_body")
    named = {key.replace("_content_type", "content-type"): item for key, item in response.items()}
    return {key.lower(): item for key, item in named.items() if not key.startswith("_")}


def as_data(value: dict[str, Any]) -> dict[str, Any]:
    """Turn a Map's markers into ordinary keys, so it is data before a restart as well as after."""
    if STATUS not in value and STREAM not in value:
        return value
    return {
        _uninterned(key) if key in (STATUS, STREAM) else key: item for key, item in value.items()
    }


def _uninterned(key: str) -> str:
    """Return an equal string that is a different object from the constant."""
    return key.encode().decode()
