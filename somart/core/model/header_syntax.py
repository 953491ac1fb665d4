"""Which response headers a program may set. The compiler and the server both use this."""

import re

FRAMING = frozenset(
    {"connection", "content-length", "date", "keep-alive", "te", "trailer", "transfer-encoding"}
    | {"upgrade"}
)
CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


class BadHeader(ValueError):
    """A header that would break the framing of a response."""


def check_header(name: str, value: str) -> None:
    """Raise BadHeader for a header that allows injection or overrides the server's framing."""
    if _TOKEN.fullmatch(name) is None:
        raise BadHeader(f"invalid response header name {name!r}")
    if name.lower() in FRAMING:
        raise BadHeader(f"response header '{name}' is set by the server")
    if CONTROL_CHARACTER.search(value) is not None:
        raise BadHeader(f"invalid value of response header '{name}': control characters")
