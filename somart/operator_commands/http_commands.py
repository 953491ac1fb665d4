"""Operator commands for a node on PostgreSQL, which takes them over HTTP because it has no bus."""

import json
import re
import ssl
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from select import select
from time import monotonic
from urllib.error import HTTPError

from ..core import parts
from ..core.base.log_escaping import printable
from ..core.base.tls_clients import client_context
from ..core.errors import SomaError
lazy from ..core.base.dashboard_token import TOKEN_HEADER, dashboard_token
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.node.store_choice import load_variables
lazy from ..core.operations.dashboard.signed_commands import (
    NO_BUS_HEADER,
    SIGNATURE_HEADER,
    signature,
)
lazy from ..core.protocols.wire.cluster_options import address_of
lazy from ..core.protocols.wire.messages import Command, Done, Status
lazy from ..core.protocols.wire.transport_security import is_loopback

_HTTP_URL = re.compile(r"https?://", re.IGNORECASE)
_SECONDS = 60.0
_PROBE_SECONDS = 5.0
_SIGN = "pass the node's database as --database URL, or in SOMA_DATABASE_URL"

_signing: dict[str, tuple[bytes, int]] = {}
"""Each node's secret and clock offset, so that an import need not read them for every batch."""
_kept: dict[str, HTTPConnection | None] = {}
"""The connection to each address that is inside `one_connection`."""


def page_url(address: str, page: str) -> str:
    """Return the URL of a page under `/__soma`, given HOST:PORT or the URL of a node.

    A path is where the program is mounted. The URLs that a node prints at startup are accepted too.
    """
    base = re.sub(r"(/__soma\b.*|(?<!/)/docs/?|/*)([?#].*)?$", "", address, count=1)
    return f"{'' if _HTTP_URL.match(base) else 'http://'}{base}/__soma/{page}"


def takes_http_commands(address: str) -> bool:
    """Return whether the HTTP server at `address` is a node without a bus."""
    try:
        with node_opener(address).open(
            page_url(address, "health"), timeout=_PROBE_SECONDS
        ) as response:
            return NO_BUS_HEADER in response.headers
    except HTTPError as error:  # a node that needs a restart still reports its status
        with error:
            return NO_BUS_HEADER in error.headers
    except OSError, HTTPException:
        return False


def send_command(
    address: str, command: Command, database: DatabaseUrl | None, seconds: float = 0
) -> Done | Status:
    """Run a command on a node. Raises SomaError.

    It is signed only if the node insists, so that a status can be read while the database is down.
    """
    body = json.dumps(
        {"name": command.name, "member": command.member, "payload": command.payload}
    ).encode()
    status, text = _post(address, body, _signed(address, body) if database else {}, seconds)
    if status == HTTPStatus.FORBIDDEN and database is not None:
        secret, now = parts.load("postgres", "operator_entry").signing_key(database)
        _signing[address] = secret, now - int(1000 * monotonic())
        status, text = _post(address, body, _signed(address, body), seconds)
    if status != HTTPStatus.OK:
        hint = f": {_SIGN}" if status == HTTPStatus.FORBIDDEN else ""
        raise SomaError(f"{address} responded with {status} {printable(text[:1000])}{hint}")
    found = json.loads(text)
    return Status(found["status"]) if "status" in found else Done(found["done"], found["rejected"])


@contextmanager
def one_connection(address: str) -> Iterator[None]:
    """Send all commands for an address over one connection, and thus to the same worker."""
    _kept[address] = None
    try:
        yield
    finally:
        if connection := _kept.pop(address):
            connection.close()


def is_connected(address: str) -> bool:
    """Return whether the node at an address has taken a command within `one_connection`."""
    return _kept.get(address) is not None


def _post(address: str, body: bytes, headers: dict[str, str], seconds: float) -> tuple[int, str]:
    url, connection = urllib.request.Request(page_url(address, "command")), _kept.get(address)
    headers = dict(node_opener(address).addheaders) | {"Content-Type": "application/json"} | headers
    timeout = max(seconds, _SECONDS)
    try:
        if connection is None and url.type == "https":
            connection = HTTPSConnection(url.host, timeout=timeout, context=_tls_context())
        elif connection is None:
            connection = HTTPConnection(url.host, timeout=timeout)
        elif connection.sock and select([connection.sock], [], [], 0)[0]:
            connection.close()  # the node has closed it, so the request opens another
        connection.request("POST", url.selector, body, headers)
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
    except (OSError, HTTPException) as error:
        if connection is not None:
            connection.close()
        raise SomaError(f"no response from {address}: {error}") from None
    if address in _kept:
        _kept[address] = connection
    else:
        connection.close()
    return response.status, text


def _signed(address: str, body: bytes) -> dict[str, str]:
    if address not in _signing:
        return {}
    secret, clock_offset = _signing[address]
    return {SIGNATURE_HEADER: signature(secret, int(1000 * monotonic()) + clock_offset, body)}


def node_opener(address: str) -> urllib.request.OpenerDirector:
    """Return a client that uses no proxy, and sends the dashboard token to a local node."""
    https = urllib.request.HTTPSHandler(context=_tls_context())
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    if is_loopback(address_of(address).rpartition(":")[0]):
        load_variables(None)  # the token may be in `.env`
        opener.addheaders.append((TOKEN_HEADER, dashboard_token()))
    return opener


@cache
def _tls_context() -> ssl.SSLContext:
    """Load the certificates once. That takes longer than a batch of an import."""
    return client_context()
