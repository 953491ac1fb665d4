"""Connects the site of a node on PostgreSQL to the other nodes (design/postgres.md)."""

import socket
from dataclasses import replace
from hashlib import sha256

from ..core.executor.job_switch import JOBS
from ..core.executor.node_events import build_of
from ..core.protocols.wire.transport_security import is_loopback
from .store.connections.connection import connect
from .store.receipts import Receipts
from .store.store import PostgresStore
lazy from ..core.executor.app import App
lazy from ..core.node.database_url import DatabaseUrl
lazy from .sharded.store import ShardedStore


def receipts_of(store: PostgresStore | ShardedStore) -> Receipts:
    if isinstance(store, PostgresStore):
        return Receipts(lambda: [store.first.name], lambda _name: store.first)
    shards = store.databases
    return Receipts(lambda: list(shards.available(shards.placement.members)), shards.get)


def serving_build(app: App) -> str:
    """Return what two nodes must share to respond alike, or "" if this one serves no calls."""
    manifest = app.spec.manifest
    serve = replace(manifest.serve, host=None, port=None, log_format=None)
    common = replace(manifest, serve=serve, node_id=None, seeds=(), cache=None)
    described = ascii((build_of(app.spec), common))
    return "" if app.job_switch.role == JOBS else sha256(described.encode()).hexdigest()


def reachable_hosts(listening: str, advertised: str | None, url: DatabaseUrl) -> list[str]:
    """Return the hosts at which peers should try this node, in order. Raises SomaError."""
    loopback = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(listening)
    if loopback is None:
        return [*filter(None, [advertised]), listening]
    return [loopback, advertised or _address_towards(url) or socket.gethostname()]


def _address_towards(url: DatabaseUrl) -> str:
    """Return this machine's address in the database's network, or "" if the database is here."""
    with connect(url) as connection, socket.socket(fileno=socket.dup(connection.fileno())) as sock:
        name = sock.getsockname()
    return name[0] if isinstance(name, tuple) and not is_loopback(name[0]) else ""
