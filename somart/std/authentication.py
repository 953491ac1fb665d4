"""Sessions and passwords: `sign_in`, `sign_out`, `hash_password` and `check_password`.

A session starts with the response to a request, so `sign_in` has no effect in a test or on the
command line. Password hashes are slow on purpose and run in a thread.
"""

from __future__ import annotations

import os
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import TypeVar

from ..errors import type_error
from ..executor.app import current_app
from ..http.auth import passwords
from ..storage.rows import TableEntry
from ..txn.replay_recording import observe
from ..txn.sessions import CURRENT_SESSION
from ..txn.transaction import CURRENT
from ..values.value_types import Value
from .randomness import generator

T = TypeVar("T")


def sign_in(*args: Value) -> None:
    """Start a session for the client that receives the response: `sign_in(user[, roles])`."""
    user, roles = user_and_roles("sign_in", args)
    transaction = CURRENT.get()
    transaction.sign(TableEntry(current_app().sessions.start(transaction, user, roles)))


def user_and_roles(builtin: str, args: tuple[Value, ...]) -> tuple[str, tuple[str, ...]]:
    """Validate the arguments `(user[, roles])` of a builtin."""
    user, roles = args[0], args[1] if len(args) > 1 else []
    if type(user) is not str or not user:
        raise type_error(f"{builtin}(user, roles) takes the name of a user as a String")
    roles = [] if roles is None else [roles] if type(roles) is str else roles
    if type(roles) is not list or any(type(role) is not str for role in roles):
        raise type_error(f"{builtin}(user, roles) takes the roles as a List of Strings")
    return user, tuple(roles)


def sign_out(*args: Value) -> None:
    """Revoke the caller's session (`sign_out()`) or all sessions of a user (`sign_out(user)`)."""
    transaction, session = CURRENT.get(), CURRENT_SESSION.get()
    if args:
        if type(args[0]) is not str or not args[0]:
            raise type_error("sign_out(user) takes the name of a user as a String")
        current_app().sessions.revoke_user(transaction, args[0])
        if session is None or session.user != args[0]:
            return
    elif session is not None:
        current_app().sessions.revoke(transaction, session)
    transaction.sign(None)


async def hash_password(password: Value, *_: Value) -> str:
    """Return a salted hash of a password, suitable for storage."""
    _require_text(password, "hash_password(password)")
    salt = b64decode(observe("hash_password", _salt))
    return await _in_thread(passwords.make_password_hash, password, salt)


async def check_password(password: Value, stored: Value, *_: Value) -> bool:
    """Return whether a password matches a stored hash.

    A hash of `()`, for an unknown user, takes just as long, so timing does not reveal which users
    exist.
    """
    _require_text(password, "check_password(password, hash)")
    known = stored if type(stored) is str else ""
    return await _in_thread(passwords.verify_password, password, known)


async def _in_thread(work: Callable[..., T], *args: object) -> T:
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
