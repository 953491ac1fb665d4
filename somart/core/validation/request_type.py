"""The value of a `req: Request` parameter.

Only the node fills such parameters. An external caller supplies the other arguments, and the
request is inserted among them at its position.
"""

from collections.abc import Mapping, Sequence

from ..errors import wrong_arity
from ..model.program_spec import HandlerInfo
from ..values import Value

HTTP = "http"
WEBSOCKET = "websocket"
BUS = "bus"
COMMAND_LINE = "run"


def request_value(via: str, found: Mapping[str, Value] | None = None) -> dict[str, Value]:
    """Return a request value with the fields in `found`. `via` names the transport.

    Every key is always present, so a handler can read the same fields however it was called.
    """
    return {
        "via": via,
        "method": "",
        "url": "",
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
        "claims": {},
        **(found or {}),
    }


def with_request(info: HandlerInfo, args: Sequence[Value], request: Value) -> list[Value]:
    """Return `args` with `request` inserted at the position of each `Request` parameter.

    Raises SomaError if the number of `args` is wrong.
    """
    given = iter(args)
    if len(args) != len(info.params) - len(info.requests):
        raise wrong_arity(info.name, len(info.params) - len(info.requests), len(args))
    return [request if name in info.requests else next(given) for name in info.params]
