"""A backlog of jobs takes only a part of the row cache."""

from types import SimpleNamespace

from somart import App, StandaloneEngine
from somart.core.base import limits
from somart.core.model.slot_properties import SlotRules
from somart.postgres.store.cached.cache import Cache
from tests.support.programs import compile_text

PROGRAM = """
cell A {
    memory { rows: Map<String, Int> [persistent] }
    on add(first: Int) { for n in range(first, first + 100) { later work(n) } }
    on work(n: Int) { n }
}
"""
CACHE = 4 << 20
SHARE = CACHE // limits.TRANSIENT_CACHE_SHARE


def test_an_outbox_moves_to_disk_before_the_cache_is_full(tmp_path):
    program = compile_text(PROGRAM)
    for jobs in (600, 1200):
        with App(program, StandaloneEngine(tmp_path, cache=CACHE)) as app:
            for first in range(0, 600, 100):
                app.call("A", "add", [first])
            outbox = app.outboxes[app.A]
            assert app.engine.hints().count(outbox) == jobs
            assert 0 < app.engine.cache.large[outbox.name].cached <= SHARE


def test_job_rows_do_not_displace_other_rows_of_postgres():
    class Table(SimpleNamespace):
        log = False
        __hash__ = object.__hash__

    slot, outbox = Table(rules=SlotRules()), Table(rules=SlotRules(transient=True))
    cache = Cache(CACHE)
    cache.put((slot, "kept"), None, 1, size=0)
    for number in range(10_000):
        cache.put((outbox, str(number)), None, 1, size=0)
    assert (slot, "kept") in cache.rows
    assert (outbox, "9999") in cache.rows
    assert sum(row.size for (table, _), row in cache.rows.items() if table is outbox) <= SHARE
