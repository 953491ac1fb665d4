"""What `soma migrate` says about policies, claims, loops and rollbacks, and what nodes then do."""

import json
from dataclasses import replace

import pytest
import trio

from somac.cli import run_command
from somac.data.migration_check import compare, findings_of, versions_of
from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.executor.deploy_link import Peer
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.schema.check import SchemaMismatch, identify
from somart.core.schema.deploy import Deploy
from somart.core.schema.start import check_schema_blocking
from tests.runtime.migrations.concurrent_versions import shop
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.migration_steps import call as call_blocking
from tests.runtime.migrations.migration_steps import opened
from tests.runtime.migrations.shared_database import GRACE, call, on_cluster, phase, until

NOTES = """cell type Note { owner: String, team: Int, open: Bool }
cell Shop {
    memory { notes: Map<Int, Note> [persistent] }
    policy "p" [read] for n in notes { CONDITION }
    policy "writes" [write, public] for n in notes { true }
    on put(id: Int) { notes.set(id, { owner: "ann", team: 1, open: false }) }
    on count() { notes.len }
    on _is_early(team: Int) -> Bool { team < 3 }
}"""
OWN, OPEN, EARLY = "n.owner == caller.user", "n.open", "_is_early(n.team)"
HIDES, SHOWS = "may show rows that the new version hides", "may show rows that were hidden"


def notes(condition):
    return NOTES.replace("CONDITION", condition)


def started(source, folder, *words):
    with opened(source, folder) as app:
        check_schema_blocking(app, print)
        return call_blocking(app, *words)


def report(old, new):
    return "\n".join(f"{x.weight}: {x.text}" for x in compare(spec_of(old), spec_of(new)))


@pytest.fixture
def migrate(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')

    def run(old, new, *options):
        (tmp_path / "old.cell").write_text(old or "")
        (tmp_path / "new.cell").write_text(new)
        files = ["old.cell" if old else "data", "new.cell"]
        code = run_command(["migrate", "--require-rolling", *options, *files])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    ("old", "new", "effects"),
    [
        (OWN, f"{EARLY} && {OWN}", {HIDES}),
        (OWN, f"{OWN} || {OPEN}", {SHOWS}),
        (OWN, f"{EARLY} || {OWN}", {HIDES, SHOWS}),  # the first alternative could fail
        (f"{OWN} && {OPEN}", f"{OPEN} && {OWN}", set()),
        (OWN, OPEN, {HIDES, SHOWS}),
    ],
)
def test_the_plan_says_which_version_may_show_more(old, new, effects):
    text = report(notes(old), notes(new))
    assert "policy \"p\" of slot 'notes' of 'Shop' is changed" in text
    assert {effect for effect in (HIDES, SHOWS) if effect in text} == effects


def test_a_policy_changes_with_its_helpers_and_marks_but_not_with_their_names():
    old = notes(f"{OWN} && {EARLY}")
    renamed = old.replace("_is_early", "_is_first").replace("n.owner", "n.by")
    renamed = renamed.replace("owner: String", "by: String [was owner]").replace("owner: ", "by: ")
    assert report(old, renamed) == ""
    assert HIDES in report(old, old.replace("team < 3", "team < 2"))
    assert HIDES not in (public := report(old, old.replace("[read]", "[read, public]")))
    assert SHOWS in public


def test_a_policy_changes_with_the_defaults_that_it_reads():
    old = notes(f"{OWN} || {OPEN}").replace("open: Bool", "open: Bool = true")
    assert HIDES in report(old, old.replace("Bool = true", "Bool = false"))


def test_data_that_has_not_recorded_its_policies_is_inconclusive():
    versions = versions_of(spec_of(notes(OWN)), spec_of(notes(OWN)))
    (finding,) = findings_of(replace(versions, old=replace(versions.old, access=None)))
    assert finding.is_warning
    assert "does not record them" in finding.text


@on_cluster
async def test_a_node_with_an_outdated_policy_blocks_the_completion_and_is_then_fenced(cluster):
    old, bob = await cluster.start(notes("true")), Identity("bob")
    await old.app.invoke("Shop", "put", [1], caller=SYSTEM)
    new = await cluster.start(notes(OWN))
    await trio.sleep(2 * GRACE)
    assert phase(new) == "side by side"
    assert await old.app.invoke("Shop", "count", [], caller=bob) == 1
    await new.deploy.complete(force=True)
    with pytest.raises(SomaError, match="has other policies"):
        await old.app.invoke("Shop", "count", [], caller=bob)
    assert old.app.loops.unready()
    assert await new.app.invoke("Shop", "count", [], caller=bob) == 0


@on_cluster
async def test_a_fenced_node_rejects_all_calls_if_an_outdated_slot_has_no_fence(cluster):
    def volatile(condition):
        return notes(condition).replace("[persistent] }", " kept: Map<Int, Int> [persistent] }")

    old, new = await cluster.start(volatile("true")), await cluster.start(volatile(OWN))
    await new.deploy.complete(force=True)
    await until(old.app.loops.unready)
    with pytest.raises(SomaError, match="has other policies"):
        await call(old.app, "count")
    await cluster.start(volatile("true"))
    await until(lambda: not old.app.loops.unready())
    assert await call(old.app, "count") == 0


def test_nodes_without_shared_state_do_not_call_a_changed_policy_complete(tmp_path):
    async def census():
        return peers

    with opened(notes(OWN), tmp_path) as app:
        peers, app.deploy.census, deploy = [Peer("n2", "other")], census, Deploy(app, print)
        with pytest.raises(SomaError, match="another version runs on n2"):
            trio.run(deploy.complete)
        assert app.deploy.status["phase"] == "side by side"
        peers = [Peer("n2", identify(app)[3])]
        assert trio.run(deploy.complete).endswith("is complete")


KINDS = """cell type Kind { variants { Plain, Urgent } }
cell Shop {
    memory { kinds: Map<Int, Kind> [persistent] }
    on put(name: String) { kinds.set(1, from_json("\\"{name}\\"", Kind)) }
    on plan(name: String) { later sort_(from_json("\\"{name}\\"", Kind)) }
    on sort_(kind: Kind) { kind }
}"""
MORE_KINDS = KINDS.replace("Urgent", "Urgent, Rare")


@on_cluster
async def test_a_new_variant_waits_for_the_completion_in_rows_and_jobs(cluster):
    old, new = await cluster.start(KINDS), await cluster.start(MORE_KINDS)
    for handler in ("put", "plan"):
        await call(new.app, handler, "Urgent")
        with pytest.raises(SomaError, match="deploy is not complete"):
            await call(new.app, handler, "Rare")
    old.scope.cancel()
    await trio.sleep(3)
    await call(new.app, "put", "Rare")


@on_cluster
async def test_a_new_variant_also_waits_in_the_old_form_of_a_migration(cluster):
    step = "migrate 1 { convert kinds(old: Kind) { old } revert kinds(new: Kind) { new } } memory"
    migrating = MORE_KINDS.replace("memory", step)
    assert "slot 'kinds' of 'Shop' may hold variant 'Rare'" in report(KINDS, migrating)
    await call((await cluster.start(KINDS)).app, "put", "Plain")
    new = await cluster.start(migrating)
    await call(new.app, "put", "Urgent")
    with pytest.raises(SomaError, match="deploy is not complete"):
        await call(new.app, "put", "Rare")


@on_cluster
async def test_a_looser_version_updates_the_rows_that_the_tighter_one_tolerates(cluster):
    loose, tight = (shop(f"name: String [max_length({n})], age: Int") for n in (9, 2))
    first = await cluster.start(loose)
    await call(first.app, "put", "a", {"name": "Annie", "age": 1})
    await (await cluster.start(tight)).deploy.complete(force=True)
    rolled_back = await cluster.start(loose)
    await call(rolled_back.app, "put", "a", {"name": "Annie", "age": 2})
    with pytest.raises(SomaError, match="deploy is not complete"):
        await call(rolled_back.app, "put", "b", {"name": "Bobby", "age": 2})


def test_a_stored_variant_prevents_the_rollback(tmp_path):
    started(KINDS, tmp_path, "put", "Plain")
    started(MORE_KINDS, tmp_path, "put", "Rare")
    with pytest.raises(SchemaMismatch, match=r"variant 'Rare' of 'Kind' was removed \(1 row"):
        started(KINDS, tmp_path, "put", "Plain")


def test_a_new_variant_needs_downtime_where_no_write_can_wait():
    scale = "scale { replicas: 3, consistency: eventual } memory"
    old, new = (source.replace("memory", scale) for source in (KINDS, MORE_KINDS))
    assert report(old, new).startswith("stop: ")
    assert "stop: " not in report(KINDS, MORE_KINDS)


def test_a_callback_that_takes_another_result_is_reported():
    old = """cell Shop {
        memory { sums: Map<Int, Int> [persistent] }
        on pay() { later charge() }
        on charge() -> Int [outside] { 1 }
        on charge_done(result: Int) { sums.set(1, 1) }
    }"""
    new = old.replace("-> Int [outside] { 1 }", '-> String [outside] { "" }')
    assert "breaks: job 'charge' of 'Shop': its stored results are Int" in report(
        old, new.replace("result: Int", "result: String")
    )


def test_the_result_of_a_finished_job_is_reported():
    old = KINDS.replace("kind: Kind) {", 'kind: Kind) -> Kind { job_status("a")')
    assert "`job_status` may return a result of `Shop.sort_`" in report(
        old, old.replace("Urgent", "Urgent, Rare")
    )


def test_a_new_constraint_on_the_result_of_a_job_is_reported():
    old = """cell type Report { title: String }
    cell Shop {
        on plan() { later build() [unique "a"]  job_status("a") }
        on build() -> Report { { title: "Sales" } }
    }"""
    tighter = old.replace("String", "String [max_length(5)]")
    assert "`job_status` may return a result of `Shop.build`" in report(old, tighter)
    assert "job_status" not in report(tighter, tighter)


def test_the_claims_in_a_request_that_a_job_stores_are_compared():
    old = """cell type Claims { tenant: String }
    cell Shop {
        memory { seen: Map<String, Bool> [persistent] }
        on go(req: Request) [user] { later audit(req) }
        on audit(req: Request) { seen.set(req.claims.tenant ?? "", true) }
    }"""
    assert "breaks: the jobs of 'Shop': the stored claims" in report(
        old, old.replace("tenant", "org")
    )


def test_a_first_session_secret_is_reported():
    spec = spec_of('cell Shop { on login() [POST "/"] { sign_in("ann") } }')
    configured = replace(spec, manifest=replace(spec.manifest, auth={"secret": "env:SECRET"}))
    assert [x.text for x in compare(spec, configured)] == ["[auth] in soma.toml has changed"]
    rotating = {"secret": "env:SECRET", "old_secrets": ("env:OLD",)}
    assert not compare(configured, replace(spec, manifest=replace(spec.manifest, auth=rotating)))


FIRST, WITHDRAWN = shop("name: String"), shop("name: String, pin: Int = 1")


def test_a_rollback_passes_the_check_that_its_plan_has_promised(migrate, tmp_path):
    first = FIRST.replace("on put", "state flow { a -> b } on put")
    second = WITHDRAWN.replace("on put", "state flow { a -> b  b -> a } on put")
    assert "  rollback: yes\n" in migrate(first, second)[1]
    code, said = migrate(second, first)
    assert (code, "add --rollback" in said) == (1, True)
    assert migrate(second, first, "--rollback")[0] == 0
    for source in (first, second):
        started(source, tmp_path / "data", "put", "a", {"name": "Ann"})
    assert migrate(None, first)[0] == 0


def test_a_rollback_passes_the_dry_run_despite_violations(migrate, tmp_path):
    strict = shop("name: String [max_length(2)]")
    assert "rollback: yes, but new rows may violate" in migrate(strict, FIRST)[1]
    started(strict, tmp_path / "data", "put", "a", {"name": "Al"})
    started(FIRST, tmp_path / "data", "put", "a", {"name": "Annie"})
    code, said = migrate(None, strict)
    assert (code, "warning: type User" in said) == (0, True)


def test_a_dry_run_warns_of_a_job_that_violates_a_new_constraint(migrate, tmp_path):
    started(LOOP, tmp_path / "data", "begin")
    said = migrate(None, LOOP.replace("Int }", "Int [le(0)] }", 1).replace("cents: 1", "cents: 0"))[
        1
    ]
    assert "such a job fails if it stores the value" in said


def test_a_rollback_behind_a_migration_without_a_way_back_is_refused(migrate):
    step = 'migrate 1 { convert hashes(hash: String) { "{hash}!" } }'
    code, said = migrate(shop("name: String", step), FIRST, "--rollback")
    assert (code, "too old" in said) == (1, True)


@pytest.mark.parametrize("fields", ["lang: String?", "pin: Int = 2"])
def test_the_next_version_keeps_the_field_of_a_withdrawn_one(tmp_path, fields):
    ann, third = {"name": "Ann"}, shop(f"name: String, {fields}")
    for source, key, row in (
        (FIRST, "a", ann),
        (WITHDRAWN, "b", ann | {"pin": 7}),
        (FIRST, "c", ann),
    ):
        started(source, tmp_path, "put", key, row)
    started(third, tmp_path, "put", "b", {"name": "Bo", **({"pin": 7} if "pin" in fields else {})})
    fourth = shop("name: String, lang: String?, pin: Int = 2")
    assert started(fourth, tmp_path, "one", "b")["pin"] == 7


@pytest.mark.parametrize("fields", ['pin: String = ""', "pin: Int? [was code]"])
def test_the_name_of_a_withdrawn_field_cannot_get_another_meaning(tmp_path, fields):
    for source in (FIRST, WITHDRAWN):
        started(source, tmp_path, "put", "a", {"name": "Ann"})
    started(FIRST, tmp_path, "one", "a")
    with pytest.raises(SchemaMismatch, match="withdrawn version has stored it: choose another"):
        started(shop(f"name: String, {fields}"), tmp_path, "one", "a")


@on_cluster
async def test_a_version_starts_while_a_withdrawn_one_is_still_listed(cluster):
    await cluster.start(FIRST)
    canary = await cluster.start(WITHDRAWN)
    await call(canary.app, "put", "a", {"name": "Ann", "pin": 7})
    canary.scope.cancel()
    third = await cluster.start(shop("name: String, lang: String?"))
    await call(third.app, "put", "a", {"name": "Bo"})
    assert (await call(canary.app, "one", "a"))["pin"] == 7


LOOP = """cell type Bill { cents: Int }
cell Shop {
    memory { sums: Map<Int, Int> [persistent] }
    on begin() { later add([{ cents: 1 }, { cents: 0 }]) [tries 1] }
    on add(bills: List<Bill>) { each 1 bill in bills { _book(bill) } }
    on _book(bill: Bill) { sums.set(1, 1 % bill.cents) }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        ("1 % bill.cents", "bill.cents", ""),
        ("_book(bill) } }", "_book(bill) } print(1) }", "the loop or the code after it"),
        ("each 1 bill", "for bill", "the loop or the code after it"),
        ("cents: Int }", "cents: Int, note: String? }", "values of 'Bill'"),
    ],
)
def test_a_half_finished_loop_is_reported(migrate, tmp_path, before, after, reason):
    async def begin(app):
        await call(app, "begin")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(JobDispatcher(app, lambda _: nursery.cancel_scope.cancel()).run)

    with opened(LOOP, tmp_path / "data") as app:
        check_schema_blocking(app, print)
        trio.run(begin, app)
    for old, weight in ((LOOP, "adds"), (None, "breaks")):
        findings = json.loads(migrate(old, LOOP.replace(before, after), "--json")[1])["findings"]
        loops = [x for x in findings if "half-finished" in x["text"]]
        assert [(x["weight"], reason in x["text"]) for x in loops] == (
            [(weight, True)] if reason else []
        )


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('on f() [GET "/"] { 1 }', 'on g() [GET "/", user] { 1 }', "`Shop.g` is [user] now"),
        ('on f() [GET "/"] { 1 }', 'on f() [GET "/", user] { 1 }', "`Shop.f` is [user] now"),
        (
            "every 1h { print(1) }",
            "every 2h { print(1) }",
            "`every 3600000ms` of 'Shop' is removed",
        ),
        ("} cell Other {", "} setting KEY: String cell Other {", "setting KEY is required now"),
    ],
)
def test_guards_timers_and_settings_are_reported(old, new, said):
    assert said in report(*(f"cell Shop {{ {text} }}" for text in (old, new)))
