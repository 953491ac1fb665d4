"""The parts of a request from which the parameters of a route are read.

A parameter without a source is read from the query if it fits there, and otherwise from the body.
"""

QUERY, HEADER, COOKIE = "query", "header", "cookie"
BODY = "body"
"""The whole body."""
FIELD = "field"
"""One field of the body."""
UPLOAD = "upload"
"""A Map without a declared source, which its handler reads as an uploaded file."""

OUTSIDE_BODY = (QUERY, HEADER, COOKIE)


def header_name(name: str) -> str:
    """Return the header for a parameter or field that names none: `user-agent` for `user_agent`."""
    return name.replace("_", "-")
