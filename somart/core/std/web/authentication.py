"""Sessions and passwords: `sign_in`, `sign_out`, `hash_password` and `check_password`.

A session starts with the response to a request, so `sign_in` has no effect in a test or on the
command line. Password hashes are slow on purpose and run in a thread.
"""

import os
from base64 import b64decode, b64encode
from collections.abc import Callable

from ... import parts
from ...base.pacing import walked
from ...context.access_checks import CHECKED_PASSWORDS, PasswordResults
from ...context.call_context import CAUSE
from ...errors import SomaError, type_error
from ...http.auth import passwords
from ...model.user_prefixes import reserved_prefixes
from ...ops import rejected
from ...storage.rows import TableEntry
from ...txn.sessions import CURRENT_SESSIONS, reject_ambiguous_role
from ...txn.transaction import CURRENT, notes_of
from ...txn.value_sources import observe
from ...validation.claims import wire_claims
from ...values.json_codec import to_json
from ...values.value_types import Value
from ..numbers.randomness import generator
lazy from ...executor.app import current_app

_PASSWORD, _RESERVED_NAME = "password", "reserved name"
_HASH_AS_PASSWORD = (
    "a password hash cannot be a password; if `bind_form` kept it for an empty field, store the "
    "hash under another name than the form's field"
)


def sign_in(*args: Value) -> None:
    """Start a session with the response: `sign_in(user[, roles[, claims]])`."""
    user, roles = user_and_roles("sign_in", args)
    reject_ambiguous_role("sign_in", roles)
    transaction, claims = CURRENT.get(), given_claims(args, {})
    session = current_app().sessions.start(transaction, user, roles)
    transaction.sign(TableEntry(session._replace(claims=to_json(claims, walked) if claims else "")))


def given_claims(args: tuple[Value, ...], own: dict[str, Value]) -> dict[str, Value]:
    """Validate the claims that follow the user and the roles, and return them with `own`."""
    app, claims = current_app(), args[2] if len(args) > 2 else {}
    return wire_claims(app.spec, app.codecs, claims | own if type(claims) is dict else claims)


def user_and_roles(builtin: str, args: tuple[Value, ...]) -> tuple[str, tuple[str, ...]]:
    """Validate the arguments `(user[, roles])` of a builtin."""
    user, roles = args[0], args[1] if len(args) > 1 else []
    if type(user) is not str or not user:
        raise type_error(f"{builtin}(user, roles) takes the name of a user as a String")
    roles = [] if roles is None else [roles] if type(roles) is str else roles
    if type(roles) is not list or any(type(role) is not str for role in roles):
        raise type_error(f"{builtin}(user, roles) takes the roles as a List of Strings")
    if _is_reserved(user):
        _note(_RESERVED_NAME)
    return user, tuple(roles)


def _is_reserved(user: str) -> bool:
    """Return whether a name belongs to a provider's user other than the caller."""
    manifest, cause = current_app().spec.manifest, CURRENT.get().cause
    if cause is None or (cause.origin is not None and cause.origin.user == user):
        return False
    sections = [*manifest.login_providers.values(), *manifest.bearer_tokens.values()]
    return user.startswith(reserved_prefixes(sections, cause.handler))


def _note(use: str) -> None:
    """Raise SomaError once a transaction has used a password and a reserved name, in any order."""
    if (transaction := CURRENT.get(None)) is None:  # called from Python, outside any handler
        return
    uses = notes_of(transaction, _note)
    uses[use] = True
    if len(uses) > 1:
        raise rejected(403, "this name is reserved for a user of an identity provider")


def sign_out(*args: Value) -> None:
    """Revoke the caller's session or token (`sign_out()`), or all of a user (`sign_out(user)`)."""
    transaction, sessions = CURRENT.get(), CURRENT_SESSIONS.get()
    if args:
        if type(args[0]) is not str or not args[0]:
            raise type_error("sign_out(user) takes the name of a user as a String")
        current_app().sessions.revoke_user(transaction, args[0])
        if all(session.user != args[0] for session in sessions):
            return
    else:
        for session in sessions:
            current_app().sessions.revoke(transaction, session)
    transaction.sign(None)


async def hash_password(password: Value, *_: Value) -> str:
    """Return a salted hash of a password, suitable for storage."""
    _require_text(password, "hash_password(password)")
    if passwords.is_password_hash(password):  # hashing it again would lock its user out
        raise rejected(422, _HASH_AS_PASSWORD)  # a client can send one, too
    _note(_PASSWORD)
    salt = b64decode(observe("hash_password", _salt))
    return await _in_thread(passwords.make_password_hash, password, salt)


async def check_password(password: Value, stored: Value, *_: Value) -> bool:
    """Return whether a password matches a stored hash.

    A hash of `()`, for an unknown user, takes just as long, so timing does not reveal which users
    exist.
    """
    _require_text(password, "check_password(password, hash)")
    _note(_PASSWORD)
    if stored is not None and type(stored) is not str:
        raise type_error("check_password(password, hash) takes the hash as a String, or ()")
    results, pair = _checked_passwords(), (password, stored or "")
    if pair in results:
        return results[pair]
    try:
        verify: Callable[[str, str], bool] = parts.load("password_hashes").verify_password
        matches = await _in_thread(verify, *pair)
    except ValueError as error:
        raise SomaError(f"check_password(): {error}") from None
    results[pair] = matches
    return matches


def _checked_passwords() -> PasswordResults:
    """Return the results so far: those of the request's authentication, or else of the call."""
    if (results := CHECKED_PASSWORDS.get()) is not None:
        return results
    if (call := CAUSE.get()) is None:
        return {}
    if not hasattr(call, "checked_passwords"):
        call.checked_passwords = {}
    return call.checked_passwords


async def _in_thread[T](work: Callable[..., T], *args: object) -> T:
    """Run slow work without blocking the event loop."""
    if passwords.QUICK.get():
        return work(*args)
    return await current_app().run_in_thread(work, *args)


def _require_text(value: Value, call: str) -> None:
    if type(value) is not str:
        raise type_error(f"{call} takes the password as a String")


def _salt() -> str:
    draw = generator.randbytes if passwords.QUICK.get() else os.urandom
    return b64encode(draw(passwords.SALT_BYTES)).decode("ascii")
