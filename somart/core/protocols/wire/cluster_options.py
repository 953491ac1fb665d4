"""A node's cluster options, from the command line, the environment and `soma.toml`."""

import argparse
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import Literal
from urllib.parse import urlsplit

from .cluster_config import ClusterConfig
from .secret_files import LEAST_BYTES, parse_secrets

MAX_PORT = 65_535
_HOST = re.compile(r"[\w.-]*")
LocalData = Literal["ask", "merge", "discard"]
_USUAL_PORTS = {"http": 80, "https": 443}

BUS_OFFSET = 2
"""The bus listens on the HTTP port plus this offset."""


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """This node's certificate and key, and the certificate authority of all members."""

    certificate: Path
    key: Path
    authority: Path


@dataclass(frozen=True, slots=True)
class ClusterOptions:
    """The seeds to join, the bus security settings, and the policy for a joining node's data.

    `advertise` is the address that other nodes dial, if it differs from the listening address.
    A node that is the first of the seeds, as `own_seed`, has the rest in `other_seeds` and not in
    `join`, since only its data can tell whether it needs them. `survivors` are the members that
    were live when this process recovered from the loss of a quorum.
    """

    join: tuple[str, ...] = ()
    secret: bytes | None = field(default=None, repr=False)
    secret_file: Path | None = None
    tls: TlsFiles | None = None
    insecure: bool = False
    local_data: LocalData = "ask"
    advertise: str | None = None
    config: ClusterConfig = field(default_factory=ClusterConfig)
    own_seed: str = ""
    other_seeds: tuple[str, ...] = ()
    survivors: tuple[str, ...] = ()


def add_cluster_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the cluster options to `parser`."""
    group = parser.add_argument_group("cluster")
    add = group.add_argument
    add(
        "--join",
        metavar="HOST:PORT",
        action="append",
        default=[],
        help="join the cluster of the member at this bus (HTTP port + 2) or HTTP address",
    )
    add("--cluster-secret-file", type=Path, metavar="FILE", help="a secret that all nodes share")
    add("--tls-cert", type=Path, metavar="FILE", help="this node's certificate for the bus (PEM)")
    add("--tls-key", type=Path, metavar="FILE", help="the key of that certificate (PEM)")
    add(
        "--tls-ca",
        type=Path,
        metavar="FILE",
        help="the CA certificate that signs all node certificates (PEM)",
    )
    add(
        "--insecure",
        action="store_true",
        help="allow the bus to listen on non-loopback addresses without a secret or TLS",
    )
    add(
        "--advertise",
        type=_parse_host,
        metavar="HOST",
        help="the address that other nodes use to reach this one, without a port",
    )
    add(
        "--dead-after",
        type=_parse_interval,
        metavar="SECONDS",
        help=(
            "remove a member from the ring and the voters after it is down this long (default "
            f"{ClusterConfig().forget_ms // 1000})"
        ),
    )
    data = group.add_mutually_exclusive_group()
    data.add_argument(
        "--merge", action="store_true", help="merge this node's existing data into the cluster"
    )
    data.add_argument(
        "--discard-local",
        action="store_true",
        help="archive this node's existing data before joining",
    )


def cluster_options_of(
    parser: argparse.ArgumentParser,
    parsed: argparse.Namespace,
    environment: Mapping[str, str],
    seeds: tuple[str, ...],
    http_port: int,
    intervals: Mapping[str, int],
) -> ClusterOptions:
    """Build the cluster options from parsed arguments, exiting with code 2 on a usage error.

    Seeds come from `--join`, or else `SOMA_SEEDS`, or else `[cluster] seeds`.
    """
    given = tuple(parsed.join) or _split_commas(environment.get("SOMA_SEEDS", "")) or seeds
    given = tuple(map(address_of, given))
    for address in given:
        if split_address(address) is None:
            parser.error(
                f"'{address}' is not a valid address: expected HOST:PORT with a port from 1 to "
                f"{MAX_PORT}"
            )
    own = http_port + BUS_OFFSET
    here = parsed.advertise or parsed.host
    joined = tuple(address for address in given if not _is_own(address, own, here))
    is_first = not parsed.join and given and _is_own(given[0], own, here)
    if parsed.join and not joined:
        parser.error("a node cannot join itself: --join takes the address of another node")
    if parsed.dead_after is not None:
        intervals = {**intervals, "forget_ms": parsed.dead_after}
    try:
        config = ClusterConfig().adjusted(intervals)
    except ValueError as error:
        parser.error(f"[cluster] in soma.toml: {error}")
    local_data: LocalData = (
        "merge" if parsed.merge else "discard" if parsed.discard_local else "ask"
    )
    if local_data != "ask" and not given:
        option = "--merge" if parsed.merge else "--discard-local"
        parser.error(f"{option} applies only when joining a cluster: add --join HOST:PORT")
    return ClusterOptions(
        join=() if is_first else joined,
        secret=_secret(parser, parsed.cluster_secret_file),
        secret_file=parsed.cluster_secret_file,
        tls=_tls(parser, parsed),
        insecure=parsed.insecure,
        local_data=local_data,
        advertise=parsed.advertise,
        config=config,
        own_seed=given[0] if is_first else "",
        other_seeds=joined if is_first else (),
    )


def _parse_host(word: str) -> str:
    """Parse a host name or IP address (IPv6 with or without brackets). Empty means none."""
    host = word[1:-1] if word.startswith("[") and word.endswith("]") else word
    if not _HOST.fullmatch(host):
        try:
            ip_address(host)
        except ValueError:
            raise argparse.ArgumentTypeError(
                f"'{word}' is not a valid host: expected a name or an address without a port"
            ) from None
    return host


def _parse_interval(word: str) -> int:
    """Parse a number of seconds and return milliseconds."""
    try:
        milliseconds = int(float(word) * 1000)
    except ValueError, OverflowError:
        milliseconds = 0
    if milliseconds < 1:
        raise argparse.ArgumentTypeError(f"'{word}' is not a positive number of seconds")
    return milliseconds


def address_of(given: str) -> str:
    """Return the `host:port` of an HTTP URL. Anything else is returned as it is."""
    try:
        url = urlsplit(given)
        if url.scheme in _USUAL_PORTS and url.hostname:
            return join_address(
                url.hostname, _USUAL_PORTS[url.scheme] if url.port is None else url.port
            )
    except ValueError:
        return given
    return given


def split_address(address: str) -> tuple[str, int] | None:
    """Split `host:port` or `[v6]:port` into host and port. Returns None if it is malformed."""
    host, _, word = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        return None
    if not host or not word.isascii() or not word.isdigit() or not 0 < int(word) <= MAX_PORT:
        return None
    return host, int(word)


def bus_address_for(address: str) -> str | None:
    """Return the bus address of the node that serves HTTP at `address`."""
    found = split_address(address)
    return None if found is None else join_address(found[0], found[1] + BUS_OFFSET)


def join_address(host: str, port: int) -> str:
    """Format an address. This is the inverse of `split_address`."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _split_commas(text: str) -> tuple[str, ...]:
    return tuple(word.strip() for word in text.split(",") if word.strip())


def _is_own(address: str, bus_port: int, here: str | None) -> bool:
    """Return whether `address` refers to this node. `here` is its advertised host."""
    found = split_address(address)
    own = ("localhost", "127.0.0.1", "::1", here)
    return found is not None and found[0] in own and found[1] in (bus_port, bus_port - 2)


def _secret(parser: argparse.ArgumentParser, file: Path | None) -> bytes | None:
    if file is None:
        return None
    try:
        secrets = parse_secrets(file.read_bytes())
    except OSError as error:
        parser.error(f"--cluster-secret-file: cannot read '{file}': {error.strerror}")
    shortest = min(map(len, secrets), default=0)
    if shortest < LEAST_BYTES:
        parser.error(
            f"--cluster-secret-file: '{file}' has {shortest} bytes, a secret needs at least "
            f"{LEAST_BYTES} (try: head -c 32 /dev/urandom | base64 > {file})"
        )
    return secrets[0]


def _tls(parser: argparse.ArgumentParser, found: argparse.Namespace) -> TlsFiles | None:
    files = (found.tls_cert, found.tls_key, found.tls_ca)
    if not any(files):
        return None
    if not all(files):
        parser.error("TLS on the bus needs all of --tls-cert, --tls-key and --tls-ca")
    for file in files:
        if not file.is_file():
            parser.error(f"cannot read '{file}'")
    return TlsFiles(*files)
