"""What protects the bus: a shared secret, TLS, or being reachable from this machine only."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .cluster_options import ClusterOptions, TlsFiles


LEAST_BYTES = 16
"""The least length of a secret: too long to be found by trying."""


class BusSecurityError(Exception):
    """The bus cannot be protected as asked, or would be open; the text is for the terminal."""


SEPARATOR = b"---"
"""A line between two secrets of one file."""


def parse_secrets(content: bytes) -> tuple[bytes, ...]:
    """The secrets of a file. The node proves that it knows the first one. It also accepts the
    others, from nodes whose secret is still to be changed, or has been changed already."""
    parts: list[list[bytes]] = [[]]
    for line in content.splitlines(keepends=True):
        if line.strip() == SEPARATOR:
            parts.append([])
        else:
            parts[-1].append(line)
    return tuple(secret for part in parts if (secret := b"".join(part).strip()))


class SecretFile:
    """The secrets of a file, which may be replaced while the node runs."""

    def __init__(self, file: Path, least: int) -> None:
        """`least` is how many bytes a secret has to have. Raises OSError."""
        self._file = file
        self._least = least
        self._state = _file_signatures((file,))
        self._known = parse_secrets(file.read_bytes())

    @property
    def known(self) -> tuple[bytes, ...]:
        """All secrets in the file now. If it is gone, or has one that is too short, the former ones
        stay valid."""
        state = _file_signatures((self._file,))
        if state and state != self._state:
            with suppress(OSError):
                found = parse_secrets(self._file.read_bytes())
                if found and min(map(len, found)) >= self._least:
                    self._known, self._state = found, state
        return self._known


class MutualTls:
    """Both ends of mutual TLS: each shows a certificate that the cluster's authority has signed.

    Host names are not checked: nodes move, and the authority signs certificates of nodes only.
    Changed files are used from the next connection on, so that certificates can be renewed while
    nodes run.
    """

    def __init__(self, files: TlsFiles) -> None:
        """Raises ProtectionError when the files do not fit together."""
        self._files = files
        self._state = self._stat_files()
        self._server, self._client = _contexts_of(files)

    @property
    def server(self) -> ssl.SSLContext:
        """The context for connections that others make."""
        self._reload()
        return self._server

    @property
    def client(self) -> ssl.SSLContext:
        """The context for connections that this node makes."""
        self._reload()
        return self._client

    def _reload(self) -> None:
        state = self._stat_files()
        if state == self._state:
            return
        with suppress(BusSecurityError):  # perhaps only one of them has been replaced yet
            self._server, self._client = _contexts_of(self._files)
            self._state = state

    def _stat_files(self) -> list[tuple[int, int, int]]:
        return _file_signatures((self._files.certificate, self._files.key, self._files.authority))


def _file_signatures(files: Iterable[Path]) -> list[tuple[int, int, int]]:
    """Values that differ when one of the files has been replaced; empty while one is missing."""
    try:
        found = [file.stat() for file in files]
    except OSError:
        return []
    return [(one.st_ino, one.st_size, one.st_mtime_ns) for one in found]


@dataclass(frozen=True, slots=True)
class BusSecurity:
    """How connections of the bus are protected. If nothing is set, the bus is open to this machine
    only."""

    secret: bytes | None = field(default=None, repr=False)
    tls: MutualTls | None = None
    file: SecretFile | None = None
    """The file that the secret is from, if it may be replaced."""

    @property
    def secrets(self) -> tuple[bytes, ...]:
        """The secrets that peers may know; this node itself uses the first one."""
        if self.file is not None:
            return self.file.known
        return () if self.secret is None else (self.secret,)

    @property
    def uses_mac(self) -> bool:
        """Whether frames carry seals. With TLS they need none."""
        return self.secret is not None and self.tls is None

    @property
    def authenticates(self) -> bool:
        """Whether peers have to prove that they belong here."""
        return self.secret is not None or self.tls is not None


def is_loopback(host: str) -> bool:
    """Whether an address can be reached from this machine only. Of names only `localhost`
    counts."""
    try:
        return ip_address(host.strip("[]").partition("%")[0]).is_loopback
    except ValueError:
        return host == "localhost"


def check_bus_security(host: str, secret: bytes | None, tls: bool, insecure: bool) -> str | None:
    """Why the bus must not listen on `host` with this protection; None if it may."""
    if secret is not None or tls or insecure or is_loopback(host):
        return None
    return (
        f"the bus on {host} would let anybody in: give all nodes --cluster-secret-file FILE, or "
        "--tls-cert, --tls-key and --tls-ca; --insecure if nobody else reaches this network"
    )


def bus_security_of(options: ClusterOptions) -> BusSecurity:
    """The protection that the options of a node ask for. Raises ProtectionError."""
    tls = None if options.tls is None else MutualTls(options.tls)
    try:
        file = None if options.secret_file is None else SecretFile(options.secret_file, LEAST_BYTES)
    except OSError as error:
        raise BusSecurityError(f"cannot read '{options.secret_file}': {error.strerror}") from error
    return BusSecurity(options.secret, tls, file)


def _contexts_of(files: TlsFiles) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname = False
    for context in (server, client):
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.verify_mode = ssl.CERT_REQUIRED
        try:
            context.load_cert_chain(files.certificate, files.key)
            context.load_verify_locations(files.authority)
        except (OSError, ValueError) as error:
            named = f"{files.certificate}, {files.key}, {files.authority}"
            raise BusSecurityError(f"TLS files do not fit ({named}): {error}") from error
    return server, client
