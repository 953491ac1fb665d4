"""The value of `req.claims`, and the callers that tests, Python and `soma run` state. No I/O."""

from collections.abc import Mapping

from ..base.pacing import walked
from ..errors import SomaError, type_error
from ..values import Value
from ..values.json_codec import parse_json, to_json
from .declared_types import ListType, RecordType, Type
from .dispatcher import USER, Principal, denial
from .mismatch import TypeMismatch
from .request_type import COMMAND_LINE, request_value
lazy from ..model.program_spec import HandlerInfo
lazy from ..txn.program import ProgramSpec
lazy from .codecs import Codecs


def claims_codec(spec: ProgramSpec, codecs: Codecs) -> Type:
    """Return the codec of the program's claims."""
    return codecs.of(spec.exposure.claims or "Any")


def typed_claims(codec: Type, claims: Value) -> Value:
    """Decode JSON claims, and drop those that the type does not declare. Raises TypeMismatch."""
    return codec.accept(_declared(codec, claims))


def _declared(codec: Type, value: Value) -> Value:
    base = codec.base
    if isinstance(base, RecordType) and type(value) is dict:
        names = base.by_wire_name.items()
        return {
            key: _declared(base.fields[field], value[key]) for key, field in names if key in value
        }
    if isinstance(base, ListType) and value is not None:  # `aud` and others omit a list of one
        items = value if type(value) is list else [value]
        return [_declared(base.item, item) for item in items]
    return value


def _with_wire_names(codec: Type, value: Value) -> Value:
    """Rename the claims that a program gives. Those of a token must have their wire names."""
    base = codec.base
    if isinstance(base, RecordType) and type(value) is dict:
        return {
            base.wire_name(key): (
                _with_wire_names(base.fields[key], item) if key in base.fields else item
            )
            for key, item in value.items()
        }
    if isinstance(base, ListType) and type(value) is list:
        return [_with_wire_names(base.item, item) for item in value]
    return value


def stated_request(
    spec: ProgramSpec,
    codecs: Codecs,
    user: Value,
    roles: Value = None,
    claims: Value = None,
    builtin: str = "as_user",
) -> dict[str, Value]:
    """Return a request from `user`, or an anonymous one for None. Raises SomaError."""
    if user is not None and (type(user) is not str or not user):
        raise type_error(f"{builtin}(user, roles) takes the name of a user as a String, or ()")
    roles, claims = [] if roles is None else roles, {} if claims is None else claims
    if type(roles) is not list or any(type(role) is not str for role in roles):
        raise type_error(f"{builtin}(user, roles) takes the roles as a List of Strings")
    if user is None:
        return request_value(COMMAND_LINE)
    claims = typed_claims(claims_codec(spec, codecs), wire_claims(spec, codecs, claims))
    return request_value(COMMAND_LINE, {"user": user, "roles": roles, "claims": claims})


def wire_claims(spec: ProgramSpec, codecs: Codecs, claims: Value) -> dict[str, Value]:
    """Return claims that a program has given in their JSON form. Raises SomaError."""
    if type(claims) is not dict:
        raise type_error("the claims must be a Map")
    codec = claims_codec(spec, codecs)
    sent = to_json(codecs.to_wire(_with_wire_names(codec, claims)), walked)
    found: dict[str, Value] = parse_json(sent, may_pause=True)
    try:
        typed_claims(codec, found)
    except TypeMismatch as error:
        raise type_error(f"the claims do not match the type Claims: {error}") from None
    return found


def check_guards(info: HandlerInfo, request: Mapping[str, Value]) -> None:
    """Raise SomaError if the caller of a stated request may not call a handler."""
    denied = denial(info, Principal(request["user"], request["roles"], lambda _senders: True))
    if denied is None:
        return
    if denied.missing == USER:
        status, needed = 401, "a user, which `as_user` sets"
    else:
        status, needed = 403, f"the role {' or '.join(denied.names)}"
    error = SomaError(f"{status}: '{info.name}' needs {needed}")
    error.status = status
    raise error
