"""Token requests of OAuth 2 (RFC 6749). No I/O."""

from base64 import b64decode
from urllib.parse import unquote_plus

from ...model.program_spec import HandlerInfo
from ...validation.declared_types import RecordType
from ...validation.handler_signature import ContractRegistry, Form, HandlerContract
from .message import Request, RequestRejected

_LOGIN = {"username", "password"}


def is_token_endpoint(info: HandlerInfo, contracts: ContractRegistry) -> bool:
    """Return whether a POST route exchanges a `username` and a `password` for an `access_token`."""
    if not (info.route and info.route.method == "POST" and _fields(contracts.of(info)) >= _LOGIN):
        return False
    result = contracts.codecs.of(info.returns).base
    fields = result.fields if isinstance(result, RecordType) else info.shape
    return isinstance(fields, dict) and "access_token" in fields


def token_form(form: Form, handler: HandlerContract, request: Request) -> Form:
    """Return a form that has a `grant_type`, with the client credentials of a Basic header.

    Raises RequestRejected if the handler would mistake another grant for a password grant.
    """
    fields = _fields(handler)
    is_login = handler.strict and fields >= _LOGIN and "grant_type" not in fields
    if is_login and form["grant_type"] not in (["password"], [""]):
        raise RequestRejected(400, "unsupported_grant_type", closes=False)
    scheme, _, encoded = request.headers.get(b"authorization", b"").partition(b" ")
    wanted = fields & {"client_id", "client_secret"}
    if not wanted or scheme.lower() != b"basic" or any(form.get("client_secret", ())):
        return form
    try:
        name, secret = b64decode(encoded.strip(), validate=True).decode().split(":", 1)
    except ValueError:
        challenge = (("WWW-Authenticate", 'Basic realm="client"'),)
        raise RequestRejected(401, "invalid_client", closes=False, headers=challenge) from None
    sent = {"client_id": name, "client_secret": secret}
    return type(form)(form | {field: [unquote_plus(sent[field])] for field in wanted})


def _fields(handler: HandlerContract) -> set[str]:
    """Return the names of a handler's parameters, and of the fields of those that are records."""
    records = (kind.base.fields for kind in handler.types if isinstance(kind.base, RecordType))
    return set(handler.params).union(*records)
