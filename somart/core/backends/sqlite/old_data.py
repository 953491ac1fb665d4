"""Finds the `next_id` counters whose used ids only a cluster's allocator has recorded.

Soma 0.8 has stored strong rows, but not their counter, if no slot said `persistent`.
"""

from ...model.slot_properties import SlotRules
from ..tables.table import Table
lazy from .database import Storage

_IDS = "#cluster.ids"
_FRONTIER = "frontier/"
_DURABLE = SlotRules(persistent=True)


def unstored_counters(database: Storage) -> dict[str, int]:
    """Return the highest allocated id of each counter without a row. Raises SomaError."""
    if _IDS not in database.table_names():
        return {}
    highest = {}
    for key, value, *_ in database.rows(Table(_IDS, _DURABLE)):
        name = key.removeprefix(_FRONTIER)
        if key.startswith(_FRONTIER) and int(value) > 1 and not database.count(name, 0):
            highest[name] = int(value) - 1
    return highest


def store_counters(database: Storage) -> None:
    """Give the `unstored_counters` their rows. Raises SomaError."""
    for name, highest in unstored_counters(database).items():
        database.prepare([Table(name, _DURABLE)])
        database.write({(name, "next_id"): ("next_id", str(highest), "int", 0, 0)})
