"""Prepare, serve side by side and complete, on a simulated database and in virtual time."""

import json
import math

import pytest
import trio

from somac.cli import run_command
from somart import SomaError
from somart.core.bus.program_fingerprint import difference, digests_of
from somart.core.executor.deploy_link import Peer
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.operations.status.node_overview import deploy_status, state_of
from somart.core.schema.grace_period import GracePeriod
from tests.runtime.migrations.concurrent_versions import ANN, FIELDS, converting, shop
from tests.runtime.migrations.migration_programs import (
    NEW,
    OLD,
    new_user,
    old_user,
    spec_of,
    strong,
)
from tests.runtime.migrations.shared_database import GRACE, call, fill, on_cluster, phase, until

PLAIN = shop(FIELDS)
UNIQUE = PLAIN.replace("persistent", "persistent, unique(name)", 1)
IRREVERSIBLE = converting("name: String", "{ name: u.name }")


@on_cluster
async def test_both_versions_serve_until_the_grace_period_has_passed(cluster):
    old = await cluster.start(OLD)
    await fill(old.app)
    new, second = await cluster.start(NEW), await cluster.start(NEW)
    await trio.sleep(2 * GRACE)
    for node in (new, second):
        state = state_of(node.app, {}, None, stored=False)
        assert state["migrations"][0]["rollback"]
        assert state["deploy"]["detail"] == "another version runs on n0"
    await call(new.app, "register", "a", new_user(1), "secret")
    assert await call(old.app, "one", "a") == old_user(1) | {"hash": "secret"}
    await call(old.app, "put", "b", old_user(2))
    assert await call(new.app, "hash_of", "b") == "h2"
    old.scope.cancel()
    await trio.sleep(GRACE - 2)
    assert await call(old.app, "one", "b") == old_user(2)
    await until(new.is_done)
    assert await call(new.app, "one", "b") == new_user(2)
    assert (old.fenced, phase(new)) == ([], "complete")


@on_cluster
async def test_an_old_node_continues_the_run_of_a_withdrawn_version(cluster):
    def with_workflow(first):
        flow = f"workflow flow(id: Int) {{ {first}  step reading: status(id) }}"
        return PLAIN.replace(
            "memory", f"{flow}  on status(id: Int) {{ get_status(id) }}  memory", 1
        )

    old = await cluster.start(with_workflow(""))
    cluster.nursery.start_soon(JobDispatcher(old.app, old.log.append).run)
    new = await cluster.start(with_workflow("if id < 0 { step resting: sleep 1h }"))
    await call(new.app, "flow", 1)
    new.scope.cancel()
    await trio.sleep(GRACE)
    assert await call(old.app, "status", 1) == "done"


@on_cluster
async def test_an_outage_restarts_the_grace_period(cluster):
    old, new = await cluster.start(PLAIN), await cluster.start(UNIQUE)
    old.is_alive = False
    for cluster.is_down in (False, True, False, True, False):
        await trio.sleep(GRACE - 2)
        assert phase(new) == "side by side"
    await until(lambda: phase(old) == "fenced")
    with pytest.raises(SomaError, match="forbids this write"):
        await call(old.app, "put", "a", ANN)


@on_cluster
async def test_a_constraint_binds_new_nodes_and_is_validated_at_completion(cluster):
    old, new = await cluster.start(PLAIN), await cluster.start(UNIQUE)
    await trio.sleep(GRACE)
    for key in "ab":
        await call(old.app, "put", key, ANN)
    with pytest.raises(SomaError, match="unique"):
        await call(new.app, "put", "c", ANN)
    with pytest.raises(SomaError, match="another version runs on n0"):
        await new.deploy.complete()
    assert not old.app.loops.unready()
    await new.deploy.complete(force=True)
    with pytest.raises(SomaError, match="forbids this write"):
        await call(old.app, "put", "c", ANN)
    await until(lambda: "violated by" in str(deploy_status(new.app)["work"]))
    await call((await cluster.start(PLAIN)).app, "put", "c", ANN)  # a later rollback


@on_cluster
async def test_a_withdrawn_version_that_lacked_a_constraint_has_it_validated_again(cluster):
    old = await cluster.start(UNIQUE)
    await until(lambda: not deploy_status(old.app)["work"])
    canary = await cluster.start(PLAIN)
    await trio.sleep(GRACE)
    for key in "ab":
        await call(canary.app, "put", key, ANN)
    canary.scope.cancel()
    await until(lambda: "violated by" in str(deploy_status(old.app)["work"]))


@on_cluster
async def test_a_version_whose_init_fails_never_completes(cluster):
    old, new = await cluster.start(PLAIN), await cluster.start(UNIQUE)
    new.app.start_failure = "`init` failed"
    old.scope.cancel()
    await trio.sleep(2 * GRACE)
    assert new.app.deploy.status["detail"] == "`init` failed"


@on_cluster
async def test_old_nodes_keep_a_new_field_from_its_first_write(cluster):
    old = await cluster.start(PLAIN)
    await call(old.app, "put", "a", ANN)
    new = await cluster.start(shop(f"{FIELDS}, lang: String?"))
    await call(new.app, "put", "a", ANN | {"lang": "de"})
    await call(old.app, "put", "a", ANN)
    assert (await call(new.app, "one", "a"))["lang"] == "de"


@on_cluster
async def test_a_row_that_does_not_fit_blocks_the_completion(cluster):
    old, new = await cluster.start(shop("n: Int?")), await cluster.start(shop("n: Int"))
    await call(old.app, "put", "a", {"n": None})
    with pytest.raises(SomaError, match="another type"):
        await call(new.app, "one", "a")
    with pytest.raises(SomaError, match=r"do not fit.*1 row"):
        await new.deploy.complete(force=True)
    await call(old.app, "put", "a", {"n": None})
    await call(new.app, "put", "a", {"n": 1})
    assert "is complete" in await new.deploy.complete(force=True)


@on_cluster
async def test_a_wider_value_waits_until_the_old_nodes_have_stopped(cluster):
    old, new = await cluster.start(shop("n: Int")), await cluster.start(shop("n: Int?"))
    await call(new.app, "put", "a", {"n": 1})
    with pytest.raises(SomaError, match="deploy is not complete"):
        await call(new.app, "put", "a", {"n": None})
    old.scope.cancel()
    await trio.sleep(3)
    await call(new.app, "put", "a", {"n": None})


@on_cluster
async def test_a_value_without_an_old_form_starts_no_migration(cluster):
    old = await cluster.start(PLAIN)
    await call(old.app, "put", "a", ANN)
    revert = "revert users(u: User) { { name: u.name, bio: u.bio, hash: u.hash } }"
    new = await cluster.start(converting(f"{FIELDS}, n: Int", "{ ...u, n: 0 }", revert))
    with pytest.raises(SomaError, match="until the deploy is complete"):
        await call(new.app, "put", "b", ANN | {"n": 1})
    assert await call(old.app, "one", "a") == ANN
    await new.deploy.complete(force=True)
    await call(new.app, "put", "b", ANN | {"n": 1})


@on_cluster
async def test_a_version_that_needs_downtime_waits_for_the_old_nodes(cluster):
    old = await cluster.start(PLAIN)
    await call(old.app, "put", "a", ANN)
    new = cluster.launch(IRREVERSIBLE)
    for old.is_alive in (True, False, True):
        await trio.sleep(GRACE - 2)
        assert "migration 1 of Shop needs downtime" in new.app.loops.unready()
        await call(old.app, "put", "b", ANN)
    old.scope.cancel()
    await trio.sleep(3)
    assert (new.is_ready, new.app.loops.unready()) == (True, "")
    await until(new.is_done)


def test_a_node_that_was_killed_before_the_start_causes_only_a_short_downtime():
    grace = GracePeriod(300)
    left = [grace.remaining(now, [Peer("old", "", now < 4)], True) for now in range(20)]
    assert left.index(0) == 14


def test_a_manual_deploy_never_completes_by_itself():
    assert GracePeriod(math.inf).remaining(0, [], needs_downtime=True) == math.inf


def test_members_connect_across_a_change_of_unique_only():
    limited = UNIQUE.replace("unique", "capacity(9), unique")
    plain, unique, other = (digests_of(spec_of(strong(text))) for text in (PLAIN, UNIQUE, limited))
    released = {name: digest for name, digest in unique.items() if "migration" not in name}
    assert difference(plain, unique) is difference(unique, released) is None
    assert difference(plain, other) == difference(other, released) == "slot users of Shop differs"


@pytest.mark.slow
@pytest.mark.parametrize("on_data", [False, True])
@pytest.mark.parametrize(
    ("source", "actions", "is_rolling", "rollback"),
    [
        (UNIQUE, ["build index", "validate"], True, "yes"),
        (
            shop(FIELDS, 'on page() { users.values |> sort_by("name") |> take(3) }'),
            ["build index"],
            True,
            "yes",
        ),
        (
            converting("n: String, hash: String", "{ n: u.name, hash: u.hash }"),
            ["convert"],
            True,
            "until the",
        ),
        (IRREVERSIBLE, ["convert"], False, "no"),
        (shop(f"{FIELDS}?"), [], False, "until a row"),
        (PLAIN.replace("persistent", "persistent, capacity(9)"), [], False, "yes"),
    ],
    ids=["unique", "query", "rename", "irreversible", "wider", "property"],
)
def test_the_plan(tmp_path, monkeypatch, capsys, on_data, source, actions, is_rolling, rollback):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    (tmp_path / "old.cell").write_text(PLAIN.replace("user: Any", "user: User"))
    (tmp_path / "new.cell").write_text(source)
    assert run_command(["run", "old.cell", "put", "a", json.dumps(ANN)]) == 0
    capsys.readouterr()
    old = ".soma_data" if on_data else "old.cell"
    code = run_command(["migrate", "--require-rolling", "--json", old, "new.cell"])
    plan = json.loads(capsys.readouterr().out)["plan"]
    assert (code == 0) == (not plan["downtime"]) == is_rolling
    assert [step["action"] for step in plan["steps"]] == actions
    assert all(step["rows"] == (1 if on_data else None) for step in plan["steps"])
    assert plan["rollback"].startswith(rollback)


@pytest.mark.slow
def test_the_plan_shows_computed_columns_and_held_migrations(tmp_path, monkeypatch, capsys):
    old = "cell type R { n: Int } cell S { memory { rows: Map<Int, R> [persistent] } }"
    added = """on odd() { rows.values |> filter(r => r.n % 2 == 1) }
        migrate 1 [hold] { convert rows(r: R) { r }  revert rows(r: R) { r } }"""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    (tmp_path / "old.cell").write_text(old)
    (tmp_path / "new.cell").write_text(old.replace("memory", f"{added} memory"))
    assert run_command(["migrate", "--check", "old.cell", "new.cell"]) == 0
    report = capsys.readouterr().out
    assert "build index ((n % 2)" in report
    assert "will run once [hold] is removed" in report
