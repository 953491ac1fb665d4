"""Bus connections for the commands that inspect or administer a running node."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
lazy import getpass
lazy import socket

lazy import trio

from ..core.base.system import user_id
from ..core.errors import SomaError
from .terminal import INTERRUPTED, broken_pipe_exit_code, print_error, print_stderr
lazy from ..core.bus.channel import Channel, LinkError
lazy from ..core.bus.operator_key import dial_with_key
lazy from ..core.protocols.wire.cluster_config import ClusterConfig
lazy from ..core.protocols.wire.cluster_options import (
    TlsFiles,
    address_of,
    bus_address_for,
    split_address,
)
lazy from ..core.protocols.wire.handshake import NOT_AUTHENTICATED, Hello, Role
lazy from ..core.protocols.wire.transport_security import BusSecurity, BusSecurityError
lazy from ..core.protocols.wire.transport_security import MutualTls as MutualTls
lazy from .http_commands import is_connected, takes_http_commands

MISUSE = 2
TLS_OPTIONS = "TLS needs all of --tls-cert, --tls-key and --tls-ca"
_ACTIONS = {"tail": "watch", "status": "ask", "admin": "command"}

Tls = tuple[str | None, str | None, str | None]
"""The paths of the certificate, key and CA certificate, or three Nones."""


@dataclass(frozen=True, slots=True)
class NodeEndpoint:
    """The bus or HTTP address of a node, and the credentials for its bus."""

    address: str
    secret_file: str | None = None
    tls: Tls = (None, None, None)
    database: list[str] | None = field(default=None, repr=False)
    """The URLs of the node's PostgreSQL databases. The first has the key that signs commands."""
    secret_hint: str = ""
    """What to suggest if the node does not accept the secret."""


def operator_name() -> str:
    """Return the user and host, for the audit record of a command."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # a container's user may have no name
        user = str(user_id())
    return f"{user}@{socket.gethostname()}"


def with_bus(
    endpoint: NodeEndpoint,
    role: Role,
    use: Callable[[Channel], Awaitable[None]],
    over_http: Callable[[], None] | None = None,
) -> int:
    """Connect to a node and run `use` until it returns or Ctrl-C. Return the exit code.

    If the node has no bus, call `over_http` instead, which may raise SomaError.
    """
    if split_address(address_of(endpoint.address)) is None:
        print_error(f"'{endpoint.address}' is not a valid address: expected HOST:PORT or a URL")
        return MISUSE
    if any(endpoint.tls) and not all(endpoint.tls):
        print_error(TLS_OPTIONS)
        return MISUSE
    try:
        secret = None if endpoint.secret_file is None else _secret(Path(endpoint.secret_file))
    except OSError as error:
        print_error(
            f"--secret-file: cannot read '{endpoint.secret_file}': {error.strerror}"
            " (pass the same file as the nodes' --cluster-secret-file)"
        )
        return MISUSE

    async def body() -> None:
        channel = await _dial(endpoint.address, role, _protection(secret, endpoint.tls))
        if channel is not None and endpoint.database:
            await channel.abandon()
            raise SomaError("two stores are given: this node has its own data, so omit --database")
        if channel is not None:
            await use(channel)
        elif over_http is not None:
            over_http()
        else:
            raise SomaError("the node stores its data in PostgreSQL, and has no bus")

    code = 0
    try:
        trio.run(body)
    except* KeyboardInterrupt:
        code = INTERRUPTED
    except* BrokenPipeError:  # from stdout; socket errors are raised as LinkError
        code = broken_pipe_exit_code()
    except* (LinkError, BusSecurityError, OSError, SomaError) as group:
        reason = str(group.exceptions[0])
        print_error(f"cannot {_ACTIONS[role]} {endpoint.address}: {reason}")
        if endpoint.secret_hint and reason.endswith(NOT_AUTHENTICATED):
            print_stderr(f"  = hint: {endpoint.secret_hint}")
        code = 1
    return code


def _secret(file: Path) -> bytes:
    return file.read_bytes().strip()


def _protection(secret: bytes | None, tls: Tls) -> BusSecurity:
    files = [Path(file) for file in tls if file is not None]
    return BusSecurity(secret, MutualTls(TlsFiles(*files)) if files else None)


async def _dial(address: str, role: Role, protection: BusSecurity) -> Channel | None:
    """Connect to `address`, or to its bus port if it is an HTTP address. Raises LinkError.

    Return None if the node has no bus; the port above it may then belong to another node.
    """
    if is_connected(address):
        return None
    if address != address_of(address):  # a URL, which may lead through a proxy or to a mount
        if takes_http_commands(address):
            return None
        if address.lower().startswith("https:"):
            raise SomaError(
                "no node on PostgreSQL responds there; give any other node's own HOST:PORT"
            )
        address = address_of(address)
    me, config = Hello(role, f"somac {role}"), ClusterConfig()
    try:
        return await dial_with_key(address, me, protection, config, lambda _peer: None)
    except LinkError as error:
        above = bus_address_for(address)
        if not error.speaks_http or above is None:
            raise
    if takes_http_commands(address):
        return None
    return await dial_with_key(above, me, protection, config, lambda _peer: None)
