"""Operator commands over HTTP, for nodes without a bus.

The sender signs a command with a key from the database, which proves that it could also change the
data there. The key itself is never sent, and a signature is valid for a minute. The sender renews
the key, which ends with its expiry, so the one in a dump is useless.
"""

import hmac
import json
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from ...http.messages.message import Request, RequestRejected
from ...protocols.wire.messages import Command, Done, Status

SIGNATURE_HEADER = "Soma-Signature"
NO_BUS_HEADER = "Soma-Commands"
"""The header of `/__soma/health` by which a node says that it takes commands over HTTP."""

KEY_BYTES = 32
"""The length of a key before its expiry, which is a big-endian number of milliseconds."""
VALID_MS = 60_000


def signature(key: bytes, now: int, body: bytes) -> str:
    """Return the value of the signature header for a request that is sent at `now`."""
    return f"{now} {hmac.digest(key, b'%d %b' % (now, body), 'sha256').hex()}"


class SignedCommands(NamedTuple):
    """The source of the signing key, the database's clock, and the function that runs a command."""

    key: Callable[[], Awaitable[bytes]]
    clock: Callable[[], int]
    run: Callable[[Command], Awaitable[Done | Status]]

    async def is_signed(self, request: Request) -> bool:
        """Return whether a request is signed. Raises RequestRejected if its signature is wrong."""
        sent = request.headers.get(SIGNATURE_HEADER.lower().encode())
        if sent is None:
            return False
        at = sent.partition(b" ")[0]
        if at.isdigit() and len(at) < 20 and abs(self.clock() - int(at)) <= VALID_MS:
            key = await self.key()
            is_current = int.from_bytes(key[KEY_BYTES:]) > self.clock()
            wanted = signature(key, int(at), request.body)
            if is_current and hmac.compare_digest(sent, wanted.encode()):
                return True
        reason = "the signature is too old, or was made with a different database's key or Soma 0.8"
        raise RequestRejected(403, reason, closes=False)


def command_of(request: Request) -> Command:
    """Parse the body of a request. Raises RequestRejected."""
    try:
        fields = json.loads(request.body)
        member, payload = (str(fields.get(name, "")) for name in ("member", "payload"))
        return Command(str(fields["name"]), member, payload)
    except ValueError, TypeError, KeyError, RecursionError:
        raise RequestRejected(400, 'the body must be {"name": …}', closes=False) from None
