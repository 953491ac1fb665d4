"""Slots, states and jobs survive a restart, unless a slot says `ephemeral`."""

from contextlib import contextmanager

import pytest

from somac.data.migration_check import compare
from somart import StandaloneEngine
from somart.core.bus.program_fingerprint import difference, digests_of
from somart.core.schema.check import SchemaMismatch
from somart.core.schema.model import schema_of
from somart.core.schema.start import check_schema_blocking
from tests.compiler.check.checked_programs import errors
from tests.support.programs import compile_text

CACHE = "memory { cache: Map<Int, Int> [ephemeral] }"
MACHINE = "state coupon { initial: fresh  fresh -> used }"


def with_slot(properties, more=""):
    return f"""cell A {{
        memory {{ rows: Map<Int, Int> {properties} }}
        on write() {{ rows.set(next_id(), 1) }}
        on read() {{ rows.len }}
        {more}
    }}"""


@contextmanager
def started(source, folder):
    spec = compile_text(source)
    with spec.app_class(spec, StandaloneEngine(folder)) as app:
        check_schema_blocking(app, pytest.fail)
        yield app


def after_restart(source, folder, restarted=None):
    """Call `write` in each of two runs, and return the result of `read`."""
    with started(source, folder) as app:
        app.call("A", "write")
    with started(restarted or source, folder) as app:
        app.call("A", "write")
        return app.call("A", "read")


@pytest.mark.parametrize(
    "properties",
    ["", "[local]", "[ttl(1d)]", "[capacity(9), evict(lru)]", "[immutable]", "[encrypted]"],
)
def test_rows_survive(properties, tmp_path):
    assert after_restart(with_slot(properties), tmp_path) == 2


@pytest.mark.parametrize(
    "cell",
    [
        "memory { log: List<Int> } on write() { log.append(1) } on read() { log.len }",
        f"""interior {{ {with_slot("").replace("cell A", "cell B")} }}
        on write() {{ delegate("B", "write") }} on read() {{ delegate("B", "read") }}""",
        *(
            f"""{memory} {MACHINE} on write() {{ transition(next_id(), "used") }}
            on read() {{ len([1, 2] |> filter(id => get_status(id) == "used")) }}"""
            for memory in ("", CACHE)
        ),
    ],
    ids=["list", "interior", "states", "states beside an ephemeral slot"],
)
def test_other_data_survives(cell, tmp_path):
    assert after_restart(f"cell A {{ {cell} }}", tmp_path) == 2


def test_jobs_survive_in_a_program_without_slots(tmp_path):
    source = "cell A { on write() { later work() } on work() { 1 } }"
    with started(source, tmp_path) as app:
        app.call("A", "write")
    with started(source, tmp_path) as app:
        assert [app.engine.hints().count(jobs) for jobs in app.outboxes.values()] == [1]


@pytest.mark.parametrize(
    "source", [with_slot("[ephemeral]"), "cell A { on write() { 0 } on read() { 1 } }"]
)
def test_a_program_that_stores_nothing_has_no_directory(source, tmp_path):
    assert after_restart(source, tmp_path / "data") == 1
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize("more", ["", MACHINE])
def test_stored_rows_cannot_become_ephemeral(more, tmp_path):
    with pytest.raises(SchemaMismatch, match="remove `ephemeral`"):
        after_restart(with_slot("", more), tmp_path, with_slot("[ephemeral]", more))


@pytest.mark.parametrize("other", ["public", "indexed(n)", "retain(1d)", "local"])
def test_the_word_persistent_changes_nothing(other):
    source = f"""cell type Row {{ n: Int }}
    cell A {{ memory {{ rows: Map<Int, Row> [WORD{other}] }} scale {{ replicas: 3 }} }}"""
    written, omitted = (compile_text(source.replace("WORD", x)) for x in ("persistent, ", ""))
    assert schema_of(written) == schema_of(omitted)
    assert difference(digests_of(written), digests_of(omitted)) is None
    assert compare(written, omitted) == compare(omitted, written) == ()


@pytest.mark.parametrize(("properties", "count"), [("", 0), ("[ephemeral]", 1)])
def test_only_an_ephemeral_slot_breaks_all_persistent(properties, count):
    assert len(errors(with_slot(properties, "face { promise all_persistent }"))) == count
