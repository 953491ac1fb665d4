"""Bus security: a shared secret, TLS, or listening on loopback only."""

import ssl
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address

from .secret_files import LEAST_BYTES, SecretFile, file_signatures
lazy from .cluster_options import ClusterOptions, TlsFiles


class BusSecurityError(Exception):
    """The bus cannot be secured as requested, or would be open. The message is for the user."""


class MutualTls:
    """The contexts for mutual TLS, in which each end presents a certificate from the cluster's CA.

    Host names are not verified, because nodes move and the CA signs only node certificates. Changed
    files take effect with the next connection, so certificates can be renewed without a restart.
    """

    def __init__(self, files: TlsFiles) -> None:
        """Load the files. Raises BusSecurityError if they are invalid or do not match."""
        self._files = files
        self._state = self._stat_files()
        self._server, self._client = _contexts_of(files)

    @property
    def server(self) -> ssl.SSLContext:
        """The context for incoming connections."""
        self._reload()
        return self._server

    @property
    def client(self) -> ssl.SSLContext:
        """The context for outgoing connections."""
        self._reload()
        return self._client

    def _reload(self) -> None:
        state = self._stat_files()
        if state == self._state:
            return
        with suppress(BusSecurityError):  # the files may be only partly replaced
            self._server, self._client = _contexts_of(self._files)
            self._state = state

    def _stat_files(self) -> list[tuple[int, int, int]]:
        return file_signatures((self._files.certificate, self._files.key, self._files.authority))


@dataclass(frozen=True, slots=True)
class BusSecurity:
    """The security settings of the bus. If none is set, the bus is limited to this machine."""

    secret: bytes | None = field(default=None, repr=False)
    tls: MutualTls | None = None
    file: SecretFile | None = None
    """The file that the secret is reloaded from, if any."""

    @property
    def secrets(self) -> tuple[bytes, ...]:
        """The secrets accepted from peers. This node uses the first."""
        if self.file is not None:
            return self.file.known
        return () if self.secret is None else (self.secret,)

    @property
    def uses_mac(self) -> bool:
        """Whether frames carry a MAC, which is unnecessary with TLS."""
        return self.secret is not None and self.tls is None

    @property
    def authenticates(self) -> bool:
        """Whether peers must authenticate."""
        return self.secret is not None or self.tls is not None


def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback address or the name `localhost`."""
    try:
        return ip_address(host.strip("[]").partition("%")[0]).is_loopback
    except ValueError:
        return host == "localhost"


def check_bus_security(host: str, secret: bytes | None, tls: bool, insecure: bool) -> str | None:
    """Return why the bus must not listen on `host` with these settings, or None if it may."""
    if secret is not None or tls or insecure or is_loopback(host):
        return None
    return (
        f"the bus on {host} would accept unauthenticated connections: give all nodes "
        "--cluster-secret-file FILE, or --tls-cert, --tls-key and --tls-ca; use --insecure only "
        "on a trusted network"
    )


def bus_security_of(options: ClusterOptions) -> BusSecurity:
    """Build the security settings from a node's options. Raises BusSecurityError."""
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
            raise BusSecurityError(f"invalid TLS files ({named}): {error}") from error
    return server, client
