"""The table that records when entities entered states that have a state timeout."""

from ...storage.rows import is_reserved_key

BY_ARRIVAL = ".since:Int"

_ESCAPE = "\x1f"


def arrival_key(entity: str) -> str:
    """Return the key of an entity's row. A reserved key is escaped, since no index would have
    it, and so is one that looks escaped."""
    return _ESCAPE + entity if is_reserved_key(entity.lstrip(_ESCAPE)) else entity


def entity_of(key: str) -> str:
    """Return the entity for a result of `arrival_key`."""
    return key.removeprefix(_ESCAPE) if is_reserved_key(key.lstrip(_ESCAPE)) else key


def backfill_key(machine_table: str, state: str) -> str:
    """Return the key, in the stored schema, that says that all entities in a state have a row."""
    return f"timeouts {machine_table} {state}"
