"""A finished call frees what it has read without waiting for the garbage collector."""

import gc

import pytest

from somart.postgres.store.reads.reader import PostgresReader
from tests.backends.stores.engine_hosts import on_postgres, run
from tests.support.programs import compile_text

SOURCE = """cell Shop {
    memory { rows: Map<String, Int> [persistent] }
    scale { replicas: 1 }
    on add(key: String) { rows.set(key, (rows.get(key) ?? 0) + 1) }
}"""


def readers():
    return sum(type(one) is PostgresReader for one in gc.get_objects())


@pytest.mark.slow
def test_readers_do_not_accumulate(database_url):
    async def scenario(calls):
        before = readers()
        for number in range(30):
            await calls("add", f"k{number}")
        assert readers() - before < 10

    spec = compile_text(SOURCE)
    gc.disable()
    try:
        run(on_postgres(database_url, 1), spec, scenario)
    finally:
        gc.enable()
