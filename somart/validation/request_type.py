"""The request as a value: what a parameter `req: Request` holds.

Only the node fills such parameters. Whoever calls a handler from outside gives the others, and the
request is put among them, whatever its place.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ..errors import wrong_arity
from ..model.program_spec import HandlerInfo
from ..values import Value

HTTP = "http"
WEBSOCKET = "websocket"
BUS = "bus"
COMMAND_LINE = "run"


def request_value(via: str, found: Mapping[str, Value] | None = None) -> dict[str, Value]:
    """A request with what is known of it. `via` is how it came in; a key is never missing, so that
    a handler reads the same fields whoever has called it."""
    return {
        "via": via,
        "method": "",
        "path": "",
        "query": {},
        "headers": {},
        "cookies": {},
        "body": "",
        "base64": "",
        "files": [],
        "ip": "",
        "user": None,
        "roles": [],
        **(found or {}),
    }


def with_request(info: HandlerInfo, args: Sequence[Value], request: Value) -> list[Value]:
    """All arguments of a call from outside: those that were given, and the request in its places.
    Raises SomaError for a wrong number of given ones."""
    given = iter(args)
    if len(args) != len(info.params) - len(info.requests):
        raise wrong_arity(info.name, len(info.params) - len(info.requests), len(args))
    return [request if name in info.requests else next(given) for name in info.params]
