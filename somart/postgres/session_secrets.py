"""The session secrets of nodes on PostgreSQL, which no dump reveals (design/access-control.md).

Up to Soma 0.8, nodes could sign with a generated secret in `soma.secrets`. That table also has the
retired secrets (`core/http/auth/retired_secrets.py`), each sealed for its successor.
"""

import hashlib
import hmac
import secrets
from collections.abc import Iterable
from contextlib import suppress

import msgspec

from ..core.base.dashboard_token import user_secret
from ..core.base.short_secrets import SHORTEST
from ..core.http.auth.retired_secrets import seal, unseal
from ..core.http.auth.secrets import MissingSecret
from ..core.node.database_url import DatabaseUrl
from ..core.node.store_choice import SESSION_VARIABLE
from ..core.protocols.wire.messages import SessionKey
from ..core.txn.program import ProgramSpec
from ..core.validation.settings import secret_variable
from .store.connections.connection import Blocking, Pool

_GENERATED = "sessions"
_RETIRED = "retired "
_IN_USE = "sessions in use"
"""The row that exists while the generated secret signs."""
_MACHINE = "sessions machine"
"""The row with a salt, and a digest of the machine's secret, if that signs."""
_RANDOM_BYTES = 32
_NO_FILE = OSError, RuntimeError, UnicodeError

_SET_VARIABLE = (
    f"set {SESSION_VARIABLE} on all nodes to the same random string "
    "(try: head -c 32 /dev/urandom | base64)"
)

_SELECT = "select value from soma.secrets where name = $1::text"
_REPLACE = "update soma.secrets set value = $2::bytea where name = $1::text"
_INSERT = "insert into soma.secrets values ($1::text, $2::bytea) on conflict do nothing"
_DELETE = "delete from soma.secrets where name = $1::text"


def _row(sealed: SessionKey) -> tuple[str, bytes]:
    return _RETIRED + hashlib.sha256(sealed.secret).hexdigest(), msgspec.json.encode(sealed)


def store_moved_secrets(
    connection: Blocking, plain: Iterable[SessionKey], sealed: Iterable[SessionKey]
) -> None:
    """Add the secrets of a data directory to a database that is being restored."""
    query = "select value from soma.secrets where name = %s"
    ((generated,),) = connection.execute(query, (_GENERATED,))
    for key in {*sealed, *(seal(key, generated) for key in plain)}:
        connection.execute("insert into soma.secrets values (%s, %s)", _row(key))


async def signing_secret(spec: ProgramSpec, url: DatabaseUrl, pool: Pool) -> bytes:
    """Return the secret of a program that has no other. Raises MissingSecret or SomaError.

    Only beside its database can a node generate one: elsewhere it may have peers, or no disk.
    """
    if stated := secret_variable(spec, SESSION_VARIABLE).strip().encode():
        if len(stated) < SHORTEST:
            raise MissingSecret(f"a secret needs at least {SHORTEST} bytes: {_SET_VARIABLE}")
        return stated
    if not url.is_local:
        raise MissingSecret(f"sessions need a secret outside the database: {_SET_VARIABLE}")
    try:
        own = _own_secret()
    except _NO_FILE as error:
        raise MissingSecret(f"cannot store a session secret ({error}): {_SET_VARIABLE}") from None
    if not await pool.execute(_SELECT, _MACHINE):
        await pool.execute(_INSERT, _IN_USE, b"")  # Soma 0.6 kept no such record
        await pool.execute(_INSERT, _MACHINE, _machine_row(own, secrets.token_bytes(_RANDOM_BYTES)))
    rows = await pool.execute(_SELECT, _MACHINE)
    if not rows or (secret := _machine_secret(bytes(rows[0][0]))) is None:
        raise MissingSecret(f"another machine or user has the session secret: {_SET_VARIABLE}")
    return secret


def _own_secret() -> bytes:
    return user_secret("session-secret", secrets.token_urlsafe()).encode()


def _machine_row(own: bytes, salt: bytes) -> bytes:
    return salt + hmac.digest(own, b"check " + salt, "sha256")


def _machine_secret(row: bytes) -> bytes | None:
    """Return this user's secret for a database, or None if its row is somebody else's."""
    with suppress(*_NO_FILE):
        own = _own_secret()
        if row == _machine_row(own, row[:_RANDOM_BYTES]):
            return hmac.digest(own, b"sessions " + row, "sha256")
    return None


async def retired_secrets(pool: Pool, signing: bytes, is_configured: bool) -> list[SessionKey]:
    """Return the retired secrets for a node that signs with `signing`. Raises SomaError.

    The first node retires the generated ones, and takes over their predecessors.
    `[auth] secret`, which `is_configured`, takes over nothing.
    """
    rows = await pool.execute("select name, value, soma.now() from soma.secrets")
    values = {name: bytes(value) for name, value, _ in rows}
    if _GENERATED not in values:
        return []
    generated = {_IN_USE: values[_GENERATED]}  # by the row that exists while each one signs
    machine = _machine_secret(values[_MACHINE]) if _MACHINE in values else None
    if machine is not None and machine != signing:
        generated[_MACHINE] = machine
    sealed = [
        msgspec.json.decode(value, type=SessionKey)
        for name, value in values.items()
        if name.startswith(_RETIRED)
    ]
    _, _, now = rows[0]
    inherited: list[SessionKey] = []
    obsolete: list[str] = []
    for marker, secret in generated.items():
        predecessors = unseal(sealed, secret)
        inherited += predecessors.values()
        obsolete += [_row(item)[0] for item in predecessors]
        if marker in values:
            inherited.append(SessionKey(now, secret))
            obsolete.append(marker)
    if is_configured:
        inherited = []
    # In this order, a node that starts meanwhile finds each secret in one of its two forms.
    for key in inherited:
        await pool.execute(_INSERT, *_row(seal(key, signing)))
    if obsolete:  # or a later dump would have a secret that still verifies
        await pool.execute(_REPLACE, _GENERATED, secrets.token_bytes(_RANDOM_BYTES))
    for name in obsolete:
        await pool.execute(_DELETE, name)
    return [*inherited, *unseal(sealed, signing).values()]
