"""etcd endpoints and credentials, from `[cluster]` in `soma.toml` and from the environment."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

if TYPE_CHECKING:
    import ssl

    from ..model.program_spec import EtcdSpec

DEFAULT_PORT = 2379
DEFAULT_ENDPOINTS = (f"http://127.0.0.1:{DEFAULT_PORT}",)
ENDPOINTS, USER, PASSWORD = "SOMA_ETCD_ENDPOINTS", "SOMA_ETCD_USER", "SOMA_ETCD_PASSWORD"
"""The names of the environment variables."""


class Endpoint(NamedTuple):
    """The client address of an etcd member."""

    host: str
    port: int
    tls: bool

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.tls else 'http'}://{host}:{self.port}"


def parse_endpoint(text: str) -> Endpoint:
    """Parse `http://host:port`, `https://…` or `host:port`. Raises ValueError."""
    parts = urlsplit(text if "//" in text else f"http://{text}")
    port = parts.port or DEFAULT_PORT
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
        raise ValueError(
            f"'{text}' is not a valid etcd endpoint: expected http://HOST:PORT or https://HOST:PORT"
        )
    if parts.path not in ("", "/") or parts.query or parts.fragment:
        raise ValueError(f"'{text}' is not a valid etcd endpoint: nothing may follow the port")
    return Endpoint(parts.hostname, port, parts.scheme == "https")


@dataclass(frozen=True, slots=True)
class EtcdOptions:
    """The endpoints and credentials for etcd. Files are in PEM format."""

    endpoints: tuple[Endpoint, ...] = ()
    authority: Path | None = None
    certificate: Path | None = None
    key: Path | None = None
    user: str = ""
    password: str = field(default="", repr=False)
    prefix: str = ""
    """The prefix of all keys of the program. If empty, it is `/soma/{program}/`."""

    def context(self) -> ssl.SSLContext | None:
        """Return the TLS context, or None without TLS. Raises OSError if a file cannot be used."""
        if not any(endpoint.tls for endpoint in self.endpoints):
            return None
        import ssl

        context = ssl.create_default_context(cafile=self.authority)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        if self.authority is not None:
            # Python 3.13 began to refuse authorities that lack extensions, as those made by hand
            # often do; etcd and its own tools accept them.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if self.certificate is not None:
            context.load_cert_chain(self.certificate, self.key)
        return context


def etcd_options_of(spec: EtcdSpec, environment: Mapping[str, str]) -> EtcdOptions:
    """Combine the manifest's settings with the endpoints and credentials in the environment.

    Raises ValueError for invalid settings.
    """
    words = [word.strip() for word in environment.get(ENDPOINTS, "").split(",")]
    listed = tuple(word for word in words if word) or spec.endpoints or DEFAULT_ENDPOINTS
    if bool(spec.certificate) != bool(spec.key):
        raise ValueError("etcd_cert and etcd_key must be set together")
    if spec.prefix and not spec.prefix.endswith("/"):
        raise ValueError("etcd_prefix must end with '/'")
    return EtcdOptions(
        endpoints=tuple(parse_endpoint(one) for one in listed),
        authority=_path(spec.authority),
        certificate=_path(spec.certificate),
        key=_path(spec.key),
        user=environment.get(USER, ""),
        password=environment.get(PASSWORD, ""),
        prefix=spec.prefix,
    )


def _path(text: str) -> Path | None:
    return Path(text) if text else None
