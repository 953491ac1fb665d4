"""The time of a node's last backup, which is the modification time of a file beside its data.

It is not a row, because a node without a quorum can be backed up, and a restore must not copy it.
"""

from pathlib import Path

lazy from ..executor.app import App

_FILE = "soma.last-backup"


def record_backup(app: App) -> None:
    """Record that a backup of the node is complete. Raises OSError."""
    if path := _path(app):
        path.touch(0o600)


def last_backup_time(app: App) -> float | None:
    """Return the Unix time of the last backup, 0 before the first, or None without stored data."""
    path = _path(app)
    try:
        return path.stat().st_mtime if path else None
    except OSError:
        return 0


def _path(app: App) -> Path | None:
    if not app.serves_backups:
        return None
    store = getattr(app.engine, "local", app.engine)  # the disk of a cluster member
    directory: Path | None = getattr(store, "data_dir", None)
    return directory / _FILE if directory and getattr(store, "database", None) else None
