"""Server options, shared by `soma serve` and generated packages."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from ..base import limits, system
from ..base.byte_sizes import EXAMPLE, bytes_of
from ..base.log_escaping import printable
from ..errors import SomaError
from ..executor.job_switch import ALL, ROLES, JobSwitch
from ..http.messages.limits import DEFAULT_LIMITS, ServeLimits
from ..model.program_spec import ManifestSpec, ServeSpec
from ..operations.log_format import FORMATS, TEXT
from ..protocols.wire.cluster_options import (
    ClusterOptions,
    add_cluster_arguments,
    cluster_options_of,
)
from .database_url import CONNECTIONS_VARIABLE, VARIABLE, DatabaseUrl, connections_of
from .hosting_platform import add_platform_argument, apply_platform, ignored_port_warning
from .store_choice import DATA_VARIABLE, DEFAULT_DATA, KEY_FILE_VARIABLE, StoreChoice, choose_store
lazy from ..http.servers.server import HttpServer
lazy from ..operations.site import Site
lazy from ..txn.program import ProgramSpec

DEFAULT_PORT = 8080
DEFAULT_HOST = "127.0.0.1"
MAX_PORT = 65_535
MAX_WORKERS = 256
PEER_VARIABLE = "SOMA_PEER_LISTEN"
NODE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:-]{0,127}")
_BUS_OPTIONS = ("join", "merge", "discard_local", "dead_after", "insecure")


@dataclass(frozen=True, slots=True)
class ServeOptions:
    """A node's settings. Port 0 picks a free port; `static_root` is the `static/` directory."""

    port: int = DEFAULT_PORT
    host: str = DEFAULT_HOST
    data: Path = Path(DEFAULT_DATA)
    cache: int = limits.CACHE_BYTES
    node_id: str | None = None
    verbose: bool = False
    log_requests: bool = True
    static_root: Path | None = None
    frontend_root: Path | None = None
    dashboard_everywhere: bool = False
    dashboard_behind_proxy: bool = False
    metrics_port: int | None = None
    metrics_host: str | None = None
    """The address of `metrics_port`, if it is not `host`."""
    limits: ServeLimits = field(default=DEFAULT_LIMITS)
    cluster: ClusterOptions = field(default_factory=ClusterOptions)
    log_format: str = TEXT
    log_file: Path | None = None
    database: DatabaseUrl | None = None
    database_connections: int | None = None
    key_file: Path | None = None
    """The key of the [encrypted] slots in `database`."""
    workers: int = 1
    peer_address: tuple[str, int] | None = (DEFAULT_HOST, 0)
    """Where it listens for the other nodes of `database`, or None if it has no links to them."""
    fresh: bool = False
    preloads: bool = True
    """Whether tables are loaded before the node is ready, and not on their first use."""
    port_warning: str = field(default="", compare=False)
    """Says that a hosting platform's port is set but not used."""
    jobs: JobSwitch = field(default_factory=JobSwitch, compare=False)
    companion: Callable[[Site, HttpServer], Awaitable[None]] | None = field(
        default=None, compare=False
    )
    """A task that runs while the node serves. Only `soma serve --watch` has one."""


def _port(word: str) -> int:
    if not word.isascii() or not word.isdigit() or len(word) > 6 or int(word) > MAX_PORT:
        raise argparse.ArgumentTypeError(f"'{word}' is not a port from 0 to {MAX_PORT}")
    return int(word)


def _cache(word: str) -> int:
    size = bytes_of(word)
    if size is None or size < limits.CACHE_LEAST:
        least = f"{limits.CACHE_LEAST >> 20}MiB"
        raise argparse.ArgumentTypeError(
            f"'{word}' is not a valid size of at least {least}, like {EXAMPLE}"
        )
    return size


def _connections(word: str) -> int:
    try:
        return connections_of(word)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _workers(word: str) -> int:
    if not re.fullmatch("[0-9]{1,3}", word) or not 1 <= int(word) <= MAX_WORKERS:
        raise argparse.ArgumentTypeError(f"'{word}' is not a number from 1 to {MAX_WORKERS}")
    if int(word) > 1 and not system.IS_UNIX:
        raise argparse.ArgumentTypeError(system.NEEDS_UNIX)
    return int(word)


def make_parser(prog: str | None = None, description: str | None = None) -> argparse.ArgumentParser:
    """Return the argument parser, to which the caller may add arguments."""
    parser = argparse.ArgumentParser(prog=prog, description=description, allow_abbrev=False)
    add = parser.add_argument
    add(
        "-p",
        "--port",
        type=_port,
        metavar="PORT",
        help=f"HTTP port, WebSocket is the next one; 0 picks free ones (default {DEFAULT_PORT})",
    )
    add("--host", help=f"address to listen on (default {DEFAULT_HOST})")
    add(
        "--data",
        metavar="DIR",
        help=f"data directory for persistent slots (default ${DATA_VARIABLE}, or {DEFAULT_DATA})",
    )
    add(
        "--cache",
        type=_cache,
        metavar="SIZE",
        help="memory for persistent slots; larger ones are read from disk on demand "
        f"(default {limits.CACHE_BYTES >> 20}MiB)",
    )
    add(
        "--fresh",
        action="store_true",
        help="in development: move the stored data to a subdirectory, and start without it",
    )
    add("--node-id", metavar="ID", help="the name of this node")
    add("--verbose", action="store_true", help="log the arguments and response of each request")
    _add_monitoring_options(parser)
    logs = parser.add_mutually_exclusive_group()
    logs.add_argument(
        "--log-requests",
        action="store_true",
        default=True,
        dest="log_requests",
        help="one line per request on stderr (the default)",
    )
    logs.add_argument(
        "--quiet", action="store_false", dest="log_requests", help="do not log requests"
    )
    add("--log-format", choices=FORMATS, help=f"log format (default {TEXT})")
    add(
        "--log-file",
        type=Path,
        metavar="FILE",
        help="log to FILE instead of stderr; SIGHUP and SIGUSR1 reopen it",
    )
    add_platform_argument(parser)
    _add_job_arguments(parser)
    _add_database_arguments(parser)
    add_cluster_arguments(parser)
    return parser


def _add_job_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("Background jobs").add_argument
    add(
        "--role",
        choices=ROLES,
        help=f"web runs no jobs, and jobs serves only /__soma/ (default $SOMA_ROLE, or {ALL})",
    )
    add(
        "--pause-jobs",
        action="store_true",
        help="start no jobs until `soma calls resume` (also SOMA_PAUSE_JOBS=1)",
    )


def _add_database_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("PostgreSQL").add_argument
    add(
        "--database",
        action="append",
        metavar="URL",
        help="store the program's shared memory in PostgreSQL; repeat it to spread the slots "
        f"in `shard` over several databases (default ${VARIABLE})",
    )
    add(
        "--database-connections",
        type=_connections,
        metavar="N",
        help="the most connections that this node, or each worker, opens to each database "
        f"(default: {CONNECTIONS_VARIABLE}, or {limits.POSTGRES_CONNECTIONS})",
    )
    add(
        "--key-file",
        type=Path,
        metavar="FILE",
        help=f"the 32-byte key of [encrypted] slots in the database (default ${KEY_FILE_VARIABLE})",
    )
    add(
        "--workers",
        type=_workers,
        default=1,
        metavar="N",
        help="run N nodes behind one port; more than 1 needs --database (default 1)",
    )
    add(
        "--peer-listen",
        metavar="[HOST:]PORT",
        help="where other nodes send contended calls, or `off`; workers take consecutive ports "
        f"(default ${PEER_VARIABLE}, or a free port on --host)",
    )


def _add_monitoring_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--metrics-port",
        type=_port,
        metavar="PORT",
        help="also serve /metrics, /health and /ready on this port, which has no stored values",
    )
    add("--metrics-host", metavar="HOST", help="address of --metrics-port (default: --host)")
    add(
        "--dashboard-everywhere",
        action="store_true",
        help="allow other machines to view the dashboard at /__soma/; in a program with"
        " authentication or policies, only its metrics and status",
    )
    add(
        "--dashboard-behind-proxy",
        action="store_true",
        help="show the dashboard, with stored values, to every client: only behind a proxy that"
        " authenticates all requests to /__soma/",
    )


def _metrics_port(parser: argparse.ArgumentParser, arguments: argparse.Namespace) -> int | None:
    port: int | None = arguments.metrics_port
    if port is None and arguments.metrics_host is not None:
        parser.error("--metrics-host needs --metrics-port")
    return port


def options_of(
    parser: argparse.ArgumentParser,
    parsed: argparse.Namespace,
    static_root: Path | None = None,
    manifest: ManifestSpec | None = None,
    spec: ProgramSpec | None = None,
) -> ServeOptions:
    """Build the options from parsed arguments, with defaults from the manifest and from `.env`.

    Exits with status 2 on a usage error.
    """
    manifest = manifest or ManifestSpec()
    data, database, key_file = _store(parser, parsed, spec)  # first, because it loads `.env`
    if os.environ.get("SOMA_ETCD_ENDPOINTS"):
        parser.error(
            "SOMA_ETCD_ENDPOINTS is set, but this version does not support etcd: run "
            "`soma backup-etcd`, restore that backup, and unset the variable"
        )
    apply_platform(parser, parsed)
    defaults, seeds, node_id = manifest.serve, manifest.seeds, manifest.node_id
    port = _first(parsed.port, defaults.port, DEFAULT_PORT)
    if database is not None:
        seeds = ()  # the same package may also run as a cluster of embedded nodes
    options = ServeOptions(
        port=port,
        host=_first(parsed.host, defaults.host, DEFAULT_HOST),
        data=data,
        cache=_first(parsed.cache, manifest.cache, limits.CACHE_BYTES),
        node_id=_node_id(parser, parsed.node_id or os.environ.get("SOMA_NODE_ID") or node_id),
        verbose=parsed.verbose,
        log_requests=parsed.log_requests or parsed.verbose,
        static_root=static_root,
        dashboard_everywhere=parsed.dashboard_everywhere,
        dashboard_behind_proxy=parsed.dashboard_behind_proxy,
        metrics_port=_metrics_port(parser, parsed),
        metrics_host=parsed.metrics_host,
        limits=limits_of(defaults),
        cluster=cluster_options_of(parser, parsed, os.environ, seeds, port, manifest.intervals),
        log_format=_first(parsed.log_format, defaults.log_format, TEXT),
        log_file=parsed.log_file,
        database=database,
        database_connections=parsed.database_connections,
        key_file=None if database is None else key_file,
        workers=parsed.workers,
        fresh=parsed.fresh,
        port_warning=ignored_port_warning(parsed),
        jobs=_job_switch(parser, parsed),
    )
    if options.fresh and (database or options.cluster.join):
        parser.error(
            "--fresh is for a single node: other nodes share a database's or cluster's data"
        )
    if database is None:
        return options
    try:
        given = parsed.peer_listen or os.environ.get(PEER_VARIABLE)
        return replace(options, peer_address=peer_address_of(given, options.host, parsed.workers))
    except ValueError as error:
        parser.error(f"{'--peer-listen' if parsed.peer_listen else PEER_VARIABLE}: {error}")


def peer_address_of(given: str | None, host: str, workers: int = 1) -> tuple[str, int] | None:
    """Parse a value of `--peer-listen`. Raises ValueError."""
    if given == "off":
        return None
    named, _, port = (given or "0").rpartition(":")
    highest = MAX_PORT + 1 - workers
    if not re.fullmatch("[0-9]{1,5}", port) or int(port) > highest:
        raise ValueError(f"expected `off`, or [HOST:]PORT with a port from 0 to {highest}")
    return named.strip("[]") or host, int(port)


def _store(
    parser: argparse.ArgumentParser, parsed: argparse.Namespace, spec: ProgramSpec | None
) -> StoreChoice:
    """Return the store, and reject the options that contradict it."""
    try:
        store = choose_store(spec, parsed.data, parsed.database, parsed.key_file, parsed.platform)
    except SomaError as error:
        parser.error(str(error))
    if store.database is None:
        if parsed.workers > 1:
            parser.error("--workers needs --database URL: workers share their memory through it")
        if parsed.peer_listen is not None:
            parser.error("--peer-listen needs --database URL; other clusters use the bus")
        if parsed.key_file is not None:
            parser.error("--key-file needs --database URL; otherwise the key is soma.key in --data")
        return store
    source = VARIABLE if parsed.database is None else "--database"
    if parsed.platform:
        source = "a database"
    unusable = [f"--{name.replace('_', '-')}" for name in _BUS_OPTIONS if getattr(parsed, name)]
    if os.environ.get("SOMA_SEEDS"):
        unusable.append("SOMA_SEEDS")
    if unusable:
        parser.error(
            f"{unusable[0]} cannot be combined with {source}: nodes on PostgreSQL have no bus, "
            "and all that use the same database form one cluster"
        )
    return store


def _job_switch(parser: argparse.ArgumentParser, found: argparse.Namespace) -> JobSwitch:
    try:
        return JobSwitch.of(os.environ, found.role, found.pause_jobs)
    except ValueError as error:
        parser.error(str(error))


def _node_id(parser: argparse.ArgumentParser, given: str | None) -> str | None:
    if given is not None and not NODE_ID.fullmatch(given):
        parser.error(
            f"'{printable(given)}' is not a valid node id: at most 128 of A-Z a-z 0-9 . _ : - , "
            "starting with a letter or a digit"
        )
    return given


def _first[T](given: T | None, declared: T | None, default: T) -> T:
    if given is not None:
        return given
    return default if declared is None else declared


def limits_of(declared: ServeSpec) -> ServeLimits:
    """Return the default server limits, overridden by those in the manifest."""
    bounds = replace(DEFAULT_LIMITS, running_calls=declared.max_running)
    bounds = replace(bounds, buffered_bytes=declared.max_buffered)
    if declared.queue_timeout is not None:
        bounds = replace(bounds, queue_seconds=declared.queue_timeout)
    if declared.max_connections is not None:
        bounds = replace(bounds, connections=declared.max_connections)
    if declared.max_streams is not None:
        bounds = replace(bounds, streams=declared.max_streams)
    if declared.max_body is not None:
        bounds = replace(bounds, body_bytes=declared.max_body)
    if declared.timeout is not None:
        seconds = declared.timeout
        bounds = replace(bounds, request_seconds=seconds, send_seconds=seconds)
    if declared.grace is not None:
        bounds = replace(bounds, grace_seconds=declared.grace)
    return bounds
