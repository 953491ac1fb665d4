"""The form in which protocols hand their own state to the backend for storage."""

from collections.abc import Mapping

SystemRows = Mapping[tuple[str, str], str | bytes | None]
"""Maps (system table, key) to the value to store, or to None to delete the row."""
