"""Lets a form with a `_key` take effect once (design/web-pages.md).

Its record is stored like that of an `Idempotency-Key`. But a person cannot choose a new key, so
only a success with effects is stored, and a misuse is a rejection that a page can show.
"""

import hashlib
import hmac
import secrets
from collections.abc import Callable, Sequence
from dataclasses import replace
from inspect import isawaitable
from typing import Any

from ...errors import SomaError
from ...executor.transaction_loop import memory_only
from ...model.program_spec import HandlerInfo
from ...ops import rejected
from ...txn.transaction import CURRENT, Transaction, fetched
from ...validation.forms import Form
from ...validation.submission_keys import is_of_other_user
from ...values import Value
from ..messages.browser_requests import KEY_FIELD, submitted_fields
from ..messages.message import Request, Response
from ..routes.response_builder import reply
from .idempotency import (
    MAX_RESPONSE_BYTES,
    REUSED_KEY,
    IdempotencyStore,
    RequestIdentity,
    changes_session,
    described_form,
    has_effects,
    protected_rows,
    replay,
)
lazy from ...policies.registry import Policies

_CHANGED = "This form was already sent with other values. Check them, and send it again."
_OTHER_USER = "This form was opened for another account. Check it, and send it again."
_SENT = "This form has already been sent."
_SEALED_COOKIE = "Soma-Sealed-Cookie-1"
"""The stored form of `Set-Cookie`, with the number of its format: a salt and the masked value."""
_SALT_BYTES = 16


def _resent(message: str) -> SomaError:
    error = rejected(409, message)
    error.is_resent = True
    return error


class FormSubmit:
    """One submit of a form with a key, by `user`. `keys` are `[auth] secret` and the old ones."""

    def __init__(
        self,
        store: IdempotencyStore,
        request: Request,
        info: HandlerInfo,
        user: str | None,
        keys: Sequence[bytes],
    ) -> None:
        form = submitted_fields(request)
        key = form.get(KEY_FIELD, [""])[-1]
        self._store, self._user, self._key = store, user, key if type(key) is str else ""
        self.has_key = bool(self._key) and not info.steps  # no record covers several transactions
        self._secret = self._key.encode("utf-8", "surrogatepass")
        # The first submit of a public form may log in or out, and so change who sends the second.
        scope = ascii((KEY_FIELD, info.access and user, request.method, request.target)).encode()
        self._row = "\t" + hmac.digest(self._secret, scope, "sha256").hex()
        content = described_form(Form(sorted(form.items())))
        keyed = (hmac.digest(secret, self._secret, "sha256") for secret in keys)
        self._fingerprints = [hmac.digest(each, content, "sha256").hex() for each in keyed]

    def check_user(self) -> None:
        """Raise SomaError if the form was drawn for another user."""
        if is_of_other_user(self._key, self._user):
            raise rejected(409, _OTHER_USER)

    def once(
        self, body: Callable[..., Any], status: int, policies: Policies | None
    ) -> Callable[..., Any]:
        """Wrap a handler so that it runs only for the first submit. `status` is its usual one."""

        async def run(*args: Value) -> Value:
            transaction = CURRENT.get()
            if (record := await fetched(self._store.find, transaction, self._row)) is not None:
                if policies and any(await fetched(policies.hidden, protected_rows(record))):
                    raise _resent(_SENT)
                return self._replayed(transaction, record)
            self.check_user()
            if policies:
                policies.track_rows()
            value = body(*args)
            value = await value if isawaitable(value) else value
            response = reply(value, status)
            if response.status < 400 and has_effects(transaction):
                # A redirect shows no row, and must be repeated after its row has been given away.
                is_page = response.status < 300
                rows = await fetched(policies.tracked_rows) if policies and is_page else []
                identity = RequestIdentity(self._row, self._fingerprints[0])
                self._store.store(transaction, identity, self._stored(response), rows)
            return value if response.stream is not None else response

        return run

    def after_sign_out(self) -> Callable[..., Any]:
        """Return a body that repeats the redirect of a submit that has ended its own session."""

        @memory_only
        async def run() -> Response | None:
            transaction = CURRENT.get()
            record = await fetched(self._store.find, transaction, self._row)
            if record is None or not (changes_session(record) and 300 < record[1] < 400):
                return None
            try:
                return self._replayed(transaction, record)
            except SomaError:
                return None

        return run

    def _stored(self, response: Response) -> Response:
        if response.stream is not None or len(response.body) > MAX_RESPONSE_BYTES:
            return Response(410)
        return replace(response, headers=tuple(map(self._sealed, response.headers)))

    def _replayed(self, transaction: Transaction, record: Sequence[Any]) -> Response:
        response = replay(transaction, record, *self._fingerprints)
        if response.status >= 400:  # the response was not stored, or has been purged
            raise _resent(_CHANGED if response.error == REUSED_KEY else _SENT)
        return replace(response, headers=tuple(map(self._unsealed, response.headers)))

    def _sealed(self, header: tuple[str, str]) -> tuple[str, str]:
        """Encrypt a program's own cookie, which may be a session, with the unstored key."""
        if header[0].lower() != "set-cookie":
            return header
        salt = secrets.token_bytes(_SALT_BYTES)
        return _SEALED_COOKIE, (salt + self._masked(salt, header[1].encode())).hex()

    def _unsealed(self, header: tuple[str, str]) -> tuple[str, str]:
        if header[0] != _SEALED_COOKIE:
            return header
        sealed = bytes.fromhex(header[1])
        return "Set-Cookie", self._masked(sealed[:_SALT_BYTES], sealed[_SALT_BYTES:]).decode()

    def _masked(self, salt: bytes, content: bytes) -> bytes:
        stream = hashlib.shake_256(salt + self._secret).digest(len(content))
        return bytes(a ^ b for a, b in zip(content, stream, strict=True))
