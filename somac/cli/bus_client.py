"""Bus connections for the commands that inspect or administer a running node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from .process_setup import INTERRUPTED, broken_pipe_exit_code
from .terminal import print_error

if TYPE_CHECKING:
    from somart.cluster.bus.channel import Channel
    from somart.protocols.wire.handshake import Role
    from somart.protocols.wire.transport_security import BusSecurity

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


def with_bus(endpoint: NodeEndpoint, role: Role, use: Callable[[Channel], Awaitable[None]]) -> int:
    """Connect to a node and run `use` until it returns or Ctrl-C. Return the exit code."""
    import trio

    from somart.cluster.bus.channel import LinkError
    from somart.protocols.wire.cluster_options import split_address
    from somart.protocols.wire.transport_security import BusSecurityError

    if split_address(endpoint.address) is None:
        print_error(f"'{endpoint.address}' is no address: HOST:PORT")
        return MISUSE
    if any(endpoint.tls) and not all(endpoint.tls):
        print_error(TLS_OPTIONS)
        return MISUSE
    try:
        secret = None if endpoint.secret_file is None else _secret(Path(endpoint.secret_file))
    except OSError as error:
        print_error(
            f"--secret-file: cannot read '{endpoint.secret_file}': {error.strerror}"
            " (give the file that the nodes have as --cluster-secret-file)"
        )
        return MISUSE

    async def body() -> None:
        await use(await _dial(endpoint.address, role, _protection(secret, endpoint.tls)))

    code = 0
    try:
        trio.run(body)
    except* KeyboardInterrupt:
        code = INTERRUPTED
    except* BrokenPipeError:  # from stdout; socket errors are raised as LinkError
        code = broken_pipe_exit_code()
    except* (LinkError, BusSecurityError, OSError) as group:
        print_error(f"cannot {_ACTIONS[role]} {endpoint.address}: {group.exceptions[0]}")
        code = 1
    return code


def _secret(file: Path) -> bytes:
    return file.read_bytes().strip()


def _protection(secret: bytes | None, tls: Tls) -> BusSecurity:
    from somart.protocols.wire.cluster_options import TlsFiles
    from somart.protocols.wire.transport_security import BusSecurity
    from somart.protocols.wire.transport_security import MutualTls as MutualTls

    files = [Path(file) for file in tls if file is not None]
    return BusSecurity(secret, MutualTls(TlsFiles(*files)) if files else None)


async def _dial(address: str, role: Role, protection: BusSecurity) -> Channel:
    """Connect to `address`, or to its bus port if it is an HTTP address. Raises LinkError."""
    from somart.cluster.bus.channel import LinkError, dial
    from somart.protocols.wire.cluster_config import ClusterConfig
    from somart.protocols.wire.cluster_options import bus_address_for
    from somart.protocols.wire.handshake import Hello

    me, config = Hello(role, f"somac {role}"), ClusterConfig()
    try:
        return await dial(address, me, protection, config, lambda _peer: None)
    except LinkError as error:
        above = bus_address_for(address)
        if not error.speaks_http or above is None:
            raise
    return await dial(above, me, protection, config, lambda _peer: None)
