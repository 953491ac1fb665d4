"""What the core uses to store data in a directory: a `NodeBackend`, its engine, or a restore."""

from pathlib import Path

from ..core.backends.sqlite.engine import StandaloneEngine
lazy from ..core.backends.backup_file import Meter, Report, RestoreSummary
lazy from ..core.node.backend_interface import NodeBackend, NodeContext
lazy from .backend import StandaloneBackend
lazy from .restore import restore


def open_data_directory(data: str | Path, cache: int) -> StandaloneEngine:
    """Return the engine of a program that runs inside another application."""
    return StandaloneEngine(data, cache=cache)


def open_backend(context: NodeContext) -> NodeBackend:
    """Return the backend of a server process that runs alone."""
    return StandaloneBackend(context)


def restore_directory(
    file: Path, data: Path, verifying: Meter, writing: Meter, report: Report
) -> RestoreSummary:
    """Restore a backup into an empty data directory. Raises BackupError, SomaError or OSError."""
    return restore(file, data, verifying=verifying, writing=writing, report=report)
