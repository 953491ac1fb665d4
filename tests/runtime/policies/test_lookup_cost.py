"""A lookup reads as much for many matches as for few."""

import pytest
import trio

from somart.core.base import limits
from somart.core.context.call_context import PYTHON, SYSTEM, call_scope
from somart.core.txn.transaction import Transaction

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Supplier { id: Int, name: String }
cell A {
    SCALE()
    memory { suppliers: Map<Int, Supplier> [persistent] }
    lookup supplier [search(name)] for s in suppliers { s.name }
    on fill(rows: List<Supplier>) { for row in rows { suppliers.set(row.id, row) } }
    on order(supplier: Int) [POST "/orders"] { suppliers.has(supplier) }
    page orders() [GET "/orders"] { button "Order" order() }
}
"""
CHOICES = 21
WORDS = {"ltd": 1, "hull": 3, "hull l": 3}
"""What a user types, and the distance between its matches."""


def supplier(number):
    town = "Oslo" if number % 3 else "Hull"
    return {"id": 9999 - number, "name": f"Miller {number:04} {town} Ltd"}


@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_lookup_by_a_later_word_reads_no_more_for_more_matches(backend, monkeypatch):
    search_index = Transaction.search_index
    entries_read = {}

    def counting(transaction, table, question):
        result = search_index(transaction, table, question)
        keys = result.value
        # A store that sends only the number of keys has still read them.
        size = keys if isinstance(keys, int) else len(keys)
        entries_read[repr(question)] = size
        return result

    async def work(app, words):
        entries_read.clear()
        with call_scope("A", "_supplier_choices", PYTHON, SYSTEM) as call:
            choices = await app.run(app.A, True, app.A._supplier_choices, [words])
        names = [supplier(position * WORDS[words])["name"] for position in range(CHOICES)]
        assert [choice["label"] for choice in choices] == names
        return call.rows_read, sum(entries_read.values())

    async def main():
        costs = []
        async with backend.deploy(PROGRAM) as version:
            for numbers in range(300), range(300, 900):
                await version.app.invoke("A", "fill", [[*map(supplier, numbers)]], caller=SYSTEM)
                costs.append([await work(version.app, words) for words in WORDS])
        assert costs[0] == costs[1]
        assert all(rows == CHOICES and entries for rows, entries in costs[0])

    monkeypatch.setattr(limits, "SEARCH_TEST_ENTRIES", 1)  # so that a few rows count as many
    monkeypatch.setattr(Transaction, "search_index", counting)
    trio.run(main)
