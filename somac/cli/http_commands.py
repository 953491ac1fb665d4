"""Operator commands for a node on PostgreSQL, which takes them over HTTP because it has no bus."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from http.client import HTTPException
from typing import TYPE_CHECKING

from somart.base.log_escaping import printable
from somart.errors import SomaError

if TYPE_CHECKING:
    from somart.backends.postgres.url import DatabaseUrl
    from somart.protocols.wire.messages import Command, Done, Status

_SECONDS = 60.0
_PROBE_SECONDS = 5.0
_SIGN = "give the node's database as --database URL, or in SOMA_DATABASE_URL"


def takes_http_commands(address: str) -> bool:
    """Return whether the HTTP server at `address` is a node without a bus."""
    from somart.http.dashboard.signed_commands import NO_BUS_HEADER

    try:
        with _opener().open(f"http://{address}/__soma/health", timeout=_PROBE_SECONDS) as response:
            return NO_BUS_HEADER in response.headers
    except (OSError, HTTPException):
        return False


def send_command(address: str, command: Command, database: DatabaseUrl | None) -> Done | Status:
    """Run a command on a node, signed if there is a `database`. Raises SomaError."""
    from somart.protocols.wire.messages import Done, Status

    body = json.dumps({"name": command.name, "member": command.member}).encode()
    headers = {"Content-Type": "application/json"}
    if database is not None:
        headers |= _signed(body, database)
    request = urllib.request.Request(f"http://{address}/__soma/command", body, headers)
    try:
        with _opener().open(request, timeout=_SECONDS) as response:
            found = json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            reason = printable(error.read(1000).decode(errors="replace"))
        hint = f": {_SIGN}" if error.code == 403 else ""
        raise SomaError(f"{address} responded with {error.code} {reason}{hint}") from None
    except (OSError, HTTPException, ValueError) as error:
        raise SomaError(f"no response from {address}: {getattr(error, 'reason', error)}") from None
    return Status(found["status"]) if "status" in found else Done(found["done"], found["rejected"])


def _signed(body: bytes, database: DatabaseUrl) -> dict[str, str]:
    from somart.http.dashboard.signed_commands import SIGNATURE_HEADER, signature
    from somart.node.database_checks import require_driver

    require_driver()
    from somart.backends.postgres.connection import connect

    with connect(database) as connection:
        query = "select value, soma.now() from soma.secrets where name = 'commands'"
        row = connection.execute(query).fetchone()
    if row is None:
        raise SomaError(f"the row 'commands' of soma.secrets is missing in {database}")
    return {SIGNATURE_HEADER: signature(row[0], row[1], body)}


def _opener() -> urllib.request.OpenerDirector:
    return urllib.request.build_opener(urllib.request.ProxyHandler({}))
