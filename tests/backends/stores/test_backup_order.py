"""A backup lists a log in order, because `soma import` appends an export's rows as they come."""

import pytest

from somart.core.backends.tables.table import Table
from somart.core.model.slot_properties import SlotRules
from somart.core.storage.rows import TableEntry
from somart.standalone.backup_tables import TableBackup


def listed(is_log, in_memory, on_disk=""):
    table = Table("Shop.rows", SlotRules(persistent=True), is_log)
    entries = {key: TableEntry(1) for key in in_memory}
    rows = ((key, TableEntry(1)) for key in on_disk) if on_disk else None
    return "".join(key for key, *_ in TableBackup(table, entries, None, rows).present())


@pytest.mark.parametrize(("in_memory", "on_disk"), [("bdac", ""), ("ca", "bd")])
def test_records_that_arrived_late_from_another_node_are_in_their_place(in_memory, on_disk):
    assert listed(True, in_memory, on_disk) == "abcd"


def test_a_map_keeps_the_order_of_insertion():
    assert listed(False, "bdac") == "bdac"
