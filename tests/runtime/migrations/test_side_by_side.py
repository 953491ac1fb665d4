"""What two versions of a program may write while both run, and after a rollback."""

from contextlib import nullcontext

import pytest
import trio

from somac.cli import run_command
from somac.data.migration_check import compare
from somart import SomaError
from somart.core.backends.sqlite.engine import wall_clock
from somart.core.migrations.runner import CellRunner
from somart.core.schema.check import SchemaMismatch
from somart.core.schema.deploy import Deploy
from somart.core.schema.start import check_schema_blocking
from somart.core.schema.survey import Survey
from tests.runtime.migrations.concurrent_versions import ANN, FIELDS, converting, shop
from tests.runtime.migrations.migration_hosts import host_of, serving
from tests.runtime.migrations.migration_programs import one_quick, spec_of, strong
from tests.runtime.migrations.migration_steps import call, opened, started
from tests.runtime.migrations.shared_database import VersionApp, in_virtual_time, until
from tests.system.simulation.remote_database import RemoteDatabase

REVERT = 'revert users(u: User) { { name: u.name, bio: (), hash: "none" } }'


@pytest.mark.parametrize(
    ("fields", "result", "more", "row", "old"),
    [
        (
            "nick: String, hash: String",
            "{ nick: u.name, hash: u.hash }",
            "",
            {"nick": "Bo", "hash": "h1"},
            "h1",
        ),
        (
            "n: Name, hash: String",
            "{ n: { text: u.name }, hash: u.hash }",
            "",
            {"n": {"text": "Bo"}, "hash": "h1"},
            "h1",
        ),
        ("name: String", "{ name: u.name }", REVERT, {"name": "Bo"}, "none"),
        ("name: String", "{ name: u.name }", "", {"name": "Bo"}, None),
    ],
)
def test_only_a_migration_with_a_way_back_is_rolling(tmp_path, fields, result, more, row, old):
    first, second = shop(FIELDS), converting(fields, result, more)
    weights = {one.weight for one in compare(spec_of(first), spec_of(second))}
    assert weights == ({"adds"} if old else {"adds", "stop"})
    started(first, tmp_path, "put", "a", ANN)
    started(second, tmp_path, "put", "a", row)
    assert started(first, tmp_path, "one", "a") == ANN | {"name": "Bo"}
    started(second, tmp_path, "put", "b", row)
    if old:
        assert started(first, tmp_path, "one", "b")["hash"] == old
    else:
        with pytest.raises(SomaError, match="too old"):
            opened(first, tmp_path)


def test_a_field_is_copied_back_only_to_where_it_came_from(tmp_path):
    split = "convert users(u: Old) into hashes { u.hash }"
    started(shop(FIELDS), tmp_path, "put", "a", ANN)
    started(
        converting("name: String", "{ name: u.name }", split, "[hold]"),
        tmp_path,
        "rehash",
        "a",
        "h2",
    )
    assert started(shop(FIELDS), tmp_path, "one", "a") == ANN | {"hash": "h2"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "result", "more", "row", "is_ready"),
    [
        ("name: String", "{ name: u.name }", "", {"name": "Bo"}, False),
        ("name: String", "{ name: u.name }", REVERT, {"name": "Bo"}, True),
        (f"{FIELDS}, n: Int", "{ ...u, n: len(u.name) }", "", ANN | {"n": 3}, True),
    ],
)
def test_a_held_node_is_ready_if_it_can_write(
    tmp_path, capsys, fields, result, more, row, is_ready
):
    first, second = shop(FIELDS), converting(fields, result, more, "[hold]")
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    (tmp_path / "old.cell").write_text(first)
    (tmp_path / "new.cell").write_text(second)
    started(first, tmp_path / "data", "put", "a", ANN)
    for old, said in (("old.cell", "has an exact old form"), ("data", "this program")):
        run_command(["migrate", "--check", str(tmp_path / old), str(tmp_path / "new.cell")])
        out, err = capsys.readouterr()
        if more == REVERT:
            assert out.endswith(f"{said}\n")
        else:
            assert err.startswith("error: migration 1 is held and has no way back")
    with opened(second, tmp_path / "data") as app:
        trio.run(CellRunner(app, app.migrations, app.migrations.cells[0], print).poll)
        assert bool(app.loops.unready()) != is_ready
        with nullcontext() if is_ready else pytest.raises(SomaError, match="add `revert users`"):
            call(app, "put", "b", row)
    assert started(first, tmp_path / "data", "one", "a") == ANN


def test_a_write_starts_only_the_migrations_before_a_held_one(tmp_path):
    second = converting("name: String", "{ name: u.name }")
    held = "} migrate 2 [hold] { convert users(u: User) { u }"
    started(shop(FIELDS), tmp_path, "put", "a", ANN)
    third = converting("name: String", "{ name: u.name }", held)
    started(third, tmp_path, "put", "b", {"name": "Bo"})
    assert started(second, tmp_path, "one", "b") == {"name": "Bo"}


def test_a_rollback_keeps_new_fields_at_any_depth(tmp_path):
    old = shop("own: Name, all: List<Name>, by: Map<String, Name>")
    new = old.replace("text: String", "text: String, lang: String?")
    a, b, de, fr = {"text": "a"}, {"text": "b"}, {"lang": "de"}, {"lang": "fr"}
    started(old, tmp_path, "one", "a")
    started(
        new, tmp_path, "put", "a", {"own": a | de, "all": [a | de, b | fr], "by": {"x": a | fr}}
    )
    for _ in range(2):
        with opened(old, tmp_path) as app:
            check_schema_blocking(app, print)
            call(app, "put", "a", {"own": b, "all": [b], "by": {"x": b, "y": a}})
    assert started(new, tmp_path, "one", "a") == {
        "own": b | de,
        "all": [b | fr],
        "by": {"x": b | fr, "y": a | {"lang": None}},
    }


def test_swapped_fields_do_not_swap_back_silently(tmp_path):
    started(shop("a: Int [was b], b: Int [was a]"), tmp_path, "put", "k", {"a": 1, "b": 2})
    with pytest.raises(SchemaMismatch, match=r"'a' would get the stored values.*\[was b\]"):
        started(shop("a: Int, b: Int"), tmp_path, "one", "k")


@pytest.mark.slow
@pytest.mark.parametrize("backend", one_quick("shards", "postgres"))
def test_an_old_node_obeys_the_new_schema(backend, request):
    states = (
        "state review { open -> done  open -> spam } on move(to: String) { transition(to, to) }"
    )
    first = strong(shop("email: String?, age: Int", states)).replace("3,", "3, shard: users,")
    second = first.replace("String?, age: Int", "String, age: Int?, lang: String?")
    host, row = host_of(backend, request), {"email": "e", "age": 1}

    async def scenario():
        async with serving(host, first) as old:
            await old("put", "a", row)
            async with serving(host, second.replace("open -> spam", "")) as new:
                for forbidden in (("put", "b", row | {"email": None}), ("move", "spam")):
                    with pytest.raises(SomaError, match="forbids this write"):
                        await old(*forbidden)
                await old("move", "done")
                await new("put", "a", row | {"lang": "de", "age": 2})
                await old("put", "a", row)
                assert await new("one", "a") == row | {"lang": "de"}
                await new("put", "a", row | {"age": None})
                with pytest.raises(SomaError, match="another type"):
                    await old("one", "a")

    trio.run(scenario)


@pytest.mark.slow
def test_an_eventual_cell_on_postgres_obeys_the_new_schema(request):
    first = strong(shop("email: String?")).replace("strong", "eventual")
    host = host_of("postgres", request)

    async def scenario():
        async with (
            serving(host, first) as old,
            serving(host, first.replace("String? }", "String }")),
        ):
            await old("put", "a", {"email": "e"})
            with pytest.raises(SomaError, match="forbids this write"):
                await old("put", "a", {"email": None})

    trio.run(scenario)


def test_a_node_is_not_ready_while_it_cannot_write_a_slot():
    database, first = RemoteDatabase(wall_clock), shop(FIELDS)
    second = first.replace("persistent", "persistent, ttl(1h)")

    async def scenario():
        old = VersionApp(first, database, 1)
        await Deploy(old.app, print).prepare()
        async with old.running():
            await Deploy(VersionApp(second, database, 2).app, print).prepare()
            await until(old.app.loops.unready)
            await Deploy(VersionApp(first, database, 3).app, print).prepare()
            await until(lambda: not old.app.loops.unready())

    in_virtual_time(scenario)


def test_a_row_that_is_written_during_the_check_prevents_the_start(monkeypatch):
    database, findings = RemoteDatabase(wall_clock), Survey.findings
    old, new = (VersionApp(shop(f"email: String{mark}"), database, 1).app for mark in ("?", ""))

    async def then_write(survey, differences):
        found = await findings(survey, differences)
        monkeypatch.undo()
        await old.invoke("Shop", "put", ["a", {"email": None}])
        return found

    async def scenario():
        await Deploy(old, print).prepare()
        monkeypatch.setattr(Survey, "findings", then_write)
        with pytest.raises(SchemaMismatch, match="1 row"):
            await Deploy(new, print).prepare()
        await old.invoke("Shop", "put", ["b", {"email": None}])

    in_virtual_time(scenario)
