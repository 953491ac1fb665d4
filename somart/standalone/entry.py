"""What the core uses to store data in a directory: a `NodeBackend`, its engine, or a restore."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from ..core.backends.sqlite.engine import StandaloneEngine

if TYPE_CHECKING:
    from ..core.backends.backup_file import Meter, Report, RestoreSummary
    from ..core.node.backend_interface import NodeBackend, NodeContext


def open_data_directory(data: str | Path, cache: int) -> StandaloneEngine:
    """Return the engine of a program that runs inside another application."""
    return StandaloneEngine(data, cache=cache)


def open_backend(context: NodeContext) -> NodeBackend:
    """Return the backend of a server process that runs alone."""
    from .backend import StandaloneBackend  # lazy: `open_app` needs no server

    return StandaloneBackend(context)


def restore_directory(
    file: Path, data: Path, verifying: Meter, writing: Meter, report: Report
) -> RestoreSummary:
    """Restore a backup into an empty data directory. Raises BackupError, SomaError or OSError."""
    from .restore import restore  # lazy: only an operator's command needs it

    return restore(file, data, verifying=verifying, writing=writing, report=report)
