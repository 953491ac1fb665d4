"""What the core uses of PostgreSQL: a `NodeBackend`, a `DatabaseStorage`, and `--workers`."""

from collections.abc import Callable

from ..core.node.backend_interface import (
    DatabaseStorage,
    NodeBackend,
    NodeContext,
    SupervisedWorker,
)
from ..core.node.options import ServeOptions
from ..core.operations.access_log import ServerLog
from ..core.txn.program import ProgramSpec
from .database_backend import DatabaseBackend
from .database_checks import local_data
from .database_node import DatabaseNode, DatabaseSettings
lazy from .workers.supervisor import Supervisor  # only Unix has what it imports

__all__ = ["DatabaseSettings", "local_data", "open_backend", "open_storage", "supervise"]

open_storage: Callable[..., DatabaseStorage] = DatabaseNode


def open_backend(context: NodeContext) -> NodeBackend:
    """Return the backend of a server process that was given a database."""
    spec, options = context.spec, context.options
    assert options.database is not None
    return DatabaseBackend(spec, options.database, options, context.log, context.http_port)


def supervise(
    spec: ProgramSpec,
    options: ServeOptions,
    log: ServerLog,
    serve: Callable[[ServeOptions, SupervisedWorker], int],
) -> int:
    """Run `serve` in each of several workers, and return the exit code."""
    return Supervisor(spec, options, log, serve).run()
