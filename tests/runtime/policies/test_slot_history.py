"""`slot.history`: its authors, gaps, secrets and types, its cost, and what the compiler knows."""

import pytest
import trio

from somart import App, SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.context.call_context import SYSTEM, Identity, call_scope
from somart.core.policies.tenant_scopes import within_tenant
from somart.core.storage.rows import TableEntry
from somart.core.txn.slots.slot_history import Position, version_key
from somart.core.txn.transaction import CURRENT
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.migration_steps import call, finish, opened, started, step, stored
from tests.runtime.policies.policy_diagnostics import reported

DAY = 86_400_000


def shop(properties="versioned", row="Int", rest="", types=""):
    return f"""{types}
    cell Shop {{
        memory {{ kept: Map<Int, {row}> [persistent, {properties}] }}
        on put(key: Int, row: {row}) {{ kept.set(key, row) }}
        on past(key: Int, limit: Int = 100) {{ kept.history(key, limit) }}
        {rest}
    }}"""


def changes(app, key=1):
    return [(x["action"], x["old"], x["new"]) for x in call(app, "past", key)]


GAP = ("gap", None, None)


class Clock:
    now = 1_800_000_000_000

    def __call__(self):
        return self.now


def with_clock(source, clock):
    return App(spec_of(source), StandaloneEngine(clock=clock))


@pytest.mark.slow
def test_a_change_names_its_user_also_in_a_job(soma_on):
    source = """cell Shop {
        memory { kept: Map<String, Int> [versioned] }
        on put(n: Int) [POST "/put", public] { kept.set("k", n) }
        on soon() [POST "/soon", user] { later put(3) }
        after 1h { kept.delete("k") }
    }
    test "authors" {
        set_clock(datetime("2030-01-31T09:00:00Z"))
        put(1)
        as_user("ann")
        send_request("POST", "/put", { json: { n: 2 } })
        soon()
        advance_clock(1h)
        let changes = kept.history("k")
        assert (changes |> map(c => "{c.action} {c.by} {c.author ?? "-"}")) == [
            "deleted system -", "changed user ann", "changed user ann", "created user -",
        ]
        assert changes[0].at == datetime("2030-01-31T10:00:00Z")
    }"""
    policy = 'policy "open" [public] for n in kept { true }\nafter 1h'
    assert "1 passed" in soma_on(source.replace("after 1h", policy), "test").out
    # Without policies, a job does not store who has enqueued it.
    of_job = source.replace('-", "changed user ann"', '-", "changed system -"')
    assert "1 passed" in soma_on(of_job, "test").out


def test_writes_without_versioned_are_gaps(tmp_path):
    for value, properties in enumerate(["public", "versioned", "public", "versioned", "versioned"]):
        started(shop(properties), tmp_path, "put", 1, value)
    with opened(shop(), tmp_path) as app:
        assert changes(app) == [("changed", 3, 4), ("changed", 2, 3), GAP]
        assert changes(app, 2) == []


def test_records_of_format_2_have_no_creator_and_may_lie_between_newer_ones():
    with with_clock(shop(), clock := Clock()) as app:

        def put_as_old_node(value):
            history, clock.now = app.Shop.kept.local.history, clock.now + 1
            with app.transaction():
                if value:
                    record = {"key": "1", "value": value - 1, "replaced_at": clock.now, "by": "bob"}
                    key = version_key("1", Position(clock.now, 1, "old"))
                    CURRENT.get().write(history.table, key, TableEntry(record))
                CURRENT.get().write(history.rows, "1", TableEntry(value))
            clock.now += 1

        put_as_old_node(0)
        put_as_old_node(1)
        call(app, "put", 1, 2)
        put_as_old_node(3)
        assert changes(app) == [("changed", 2, 3), ("changed", 1, 2), ("changed", 0, 1), GAP]
        with app.transaction():
            app.Shop.kept.local.delete(1)
        call(app, "put", 1, 4)
        put_as_old_node(5)
        assert changes(app) == [("changed", 4, 5), ("created", None, 4)]


def test_expired_versions_are_a_gap_and_an_expired_row_is_not_inherited():
    with with_clock(shop("versioned(2d), ttl(5d)"), clock := Clock()) as app:
        call(app, "put", 1, 1)
        clock.now += 3 * DAY
        call(app, "put", 1, 2)
        assert changes(app) == [("changed", 1, 2), GAP]
    with with_clock(shop("versioned, ttl(1d)"), clock) as app:
        for value in (1, 2):
            clock.now += 2 * DAY
            call(app, "put", 1, value)
        assert changes(app) == [("created", None, 2)]


def test_clocks_that_disagree_do_not_reorder_changes():
    with with_clock(shop(), clock := Clock()) as app:
        for value, drift in enumerate([0, -50, 100, -70]):
            clock.now += drift
            call(app, "put", 1, value)
        updates = [("changed", old, old + 1) for old in (2, 1, 0)]
        assert changes(app) == [*updates, ("created", None, 0)]
        assert call(app, "past", 1, 1)[0]["new"] == 3


def test_versions_have_todays_type_before_during_and_after_a_migration(tmp_path):
    for value in (0, 2, 4):
        started(shop(), tmp_path, "put", 1, value)
    migration = 'migrate 1 { convert kept(n: Int) { "n{idiv(8, n)}" } }'
    with opened(shop(row="String", rest=migration), tmp_path) as app:
        expected = [("changed", "n4", "n2"), GAP]  # the first version cannot be converted
        while True:
            assert changes(app) == expected
            if not step(app, 1):
                break
            if len(expected) < 6:
                call(app, "put", 1, written := f"w{len(expected)}")
                expected.insert(0, ("changed", expected[0][2], written))
        assert len(expected) > 3


def test_a_history_follows_renames_defaults_and_new_keys(tmp_path):
    for name in ("a", "b"):
        started(
            shop(row="R", types="cell type R { name: String }"), tmp_path, "put", 1, {"name": name}
        )
    types = "cell type R { title: String [was name], seats: Int = 2 }"
    rekey = "migrate 1 { convert keys kept(key: Int) { key + 1 } }"
    with opened(shop(row="R", types=types, rest=rekey), tmp_path) as app:
        finish(app)
        first, second = ({"title": title, "seats": 2} for title in "ab")
        assert changes(app, 2) == [("changed", first, second), ("created", None, first)]
        assert changes(app, 1) == []


def test_a_version_of_another_type_is_a_gap(tmp_path):
    for value in ("text", 1, 2):
        started(shop(row="Any"), tmp_path, "put", 1, value)
    with opened(shop(), tmp_path) as app:
        assert changes(app) == [("changed", 1, 2), GAP]


def test_secrets_keep_their_types_and_their_masks_cannot_be_stored(tmp_path):
    types = """cell type R {
        name: String, api_key: String, pin: Int, token: UUID, token_at: Date,
        token_kind: String [not_secret], old: List<String>,
    }"""
    undo = """on undo() { kept.set(1, kept.history(1)[0].old ?? fail(404, "none")) }"""
    row = {
        "name": "a",
        "api_key": "k",
        "pin": 1234,
        "token": "6b86b273-ff34-4fce-819d-000000000001",
    }
    row |= {"token_at": "2030-01-31", "token_kind": "long", "old": ["$2b$12$" + "a" * 43]}
    with opened(shop(row="R", types=types, rest=undo), tmp_path) as app:
        call(app, "put", 1, row)
        call(app, "put", 1, row | {"name": "b"})
        masks = {"api_key": "••••••", "pin": 0, "old": ["••••••"]}
        masked = row | masks | {"token": "00000000-0000-0000-0000-000000000000"}
        assert changes(app)[0] == ("changed", masked, masked | {"name": "b"})
        with pytest.raises(SomaError, match=r"'api_key' is masked in kept\.history"):
            call(app, "undo")
        assert stored(app, "kept")["1"]["api_key"] == "k"


def test_a_row_that_has_changed_its_tenant_shows_no_past_there(tmp_path):
    types = "cell type R { org: Int, n: Int }"
    for n, org in enumerate((1, 2, 2)):
        started(shop(row="R", types=types), tmp_path, "put", 1, {"org": org, "n": n})
    tenant = """memory { orgs: Map<Int, String> }
        tenant org in orgs { contains(caller.claims.orgs, org) }
        policy "fixed" [write] for name in orgs { false }"""
    with opened(shop("versioned, tenant(org)", "R", tenant, types), tmp_path) as app:

        def actions(orgs, page=None):
            caller = Identity("ann", (), {"orgs": orgs})
            with call_scope("Shop", "past", caller=caller), app.transaction():
                within_tenant(page)
                return [change["action"] for change in app.Shop.kept.local.changes(1)]

        assert actions([1, 2]) == ["changed", "changed", "created"]
        assert actions([2]) == actions([1, 2], page=2) == ["changed", "gap"]
        assert actions([1]) == actions([1, 2], page=1) == []


def test_the_cost_depends_only_on_the_limit():
    with with_clock(shop(), Clock()) as app:
        changes_of = app.Shop.kept.local.changes

        def rows_read():
            with call_scope("Shop", "past", caller=SYSTEM) as cause:
                assert len(trio.run(app.run, app.Shop, False, changes_of, [1, 5])) == 5
            return cause.rows_read

        for value in range(30):
            call(app, "put", 1, value)
        few = rows_read()
        for value in range(300):
            call(app, "put", value % 3, value)
        assert 5 < rows_read() == few < 20
        for limit in (0, 10_001):
            with pytest.raises(SomaError, match="an Int from 1 to 10000"):
                call(app, "past", 1, limit)


NOTES = """cell type Note { owner: String, text: String, password_hash: String }
cell A [user] {
    memory { notes: Map<Int, Note> [versioned] }
    memory { plain: Map<Int, Int> [public]  log: List<Int> [public] }
    policy "own" for note in notes { note.owner == caller.user }
    on edits(id: Int) -> Int { len(notes.history(id)) }
    CODE
}"""


@pytest.mark.parametrize(
    ("code", "problem"),
    [
        ("on f() { plain.history(1) }", "'plain' keeps no history"),
        ("on f() { log.history(1) }", "'log' has no rows with a history"),
        ("on f() { notes.history() }", "history() requires a key"),
        ("on f() { notes.history(1, 2, [], 4) }", "takes at most 3 arguments"),
        ('on f() { notes.history(1, "all") }', "limit of `notes.history`"),
        ("on f() { notes.history(1) |> map(c => c.old?.txet) }", "txet"),
        ('rule "few" for (id, note) in notes { edits(id) < 3 }', 'rule "few" cannot use `history`'),
        ('policy "few" [update] for (id, n) in notes { edits(id) < 3 }', 'policy "few" cannot use'),
        ("memory { n: Map<Int, Int> [public] invariant edits(1) < 3 }", "cannot use `history`"),
        ('on f(id: Int) [POST "/f"] { require edits(id) < 3 else "no"\n plain.set(id, 1) }', "hid"),
    ],
)
def test_a_misuse_is_an_error(code, problem):
    messages = [item.message for item in reported(NOTES.replace("CODE", code))]
    assert any(problem in message for message in messages), messages


def test_a_history_has_the_secrets_of_its_slot():
    source = """cell type User { name: String, api_key: String }
    cell A [user] {
        memory { users: Map<Int, User> [versioned] }
        on put(name: String) [POST "/put"] { users.set(1, { name, api_key: uuid() }) }
        on past() [GET "/past"] { users.history(1) |> map(c => c.old?.FIELD) }
    }"""
    assert reported(source.replace("FIELD", "name")) == []
    assert any("api_key" in item.message for item in reported(source.replace("FIELD", "api_key")))


PRIVATE = """cell type Note { owner: String, text: String }
cell A [user] {
    memory { notes: Map<Int, Note> [versioned] }
    policy "own" [proved] for note in notes { note.owner == caller.user }
    on put(req: Request, id: Int, text: String) [PUT "/notes/{id}"] {
        notes.set(id, { owner: req.user, text })
    }
    on past(id: Int) [GET "/notes/{id}/past", bounded] {
        notes.history(id, 20) |> map(c => c.new?.text)
    }
}"""


@pytest.mark.slow
def test_the_verifier_proves_a_policy_and_finds_a_leak_through_a_history(soma_on):
    assert "hidden rows switch off no check" in soma_on(PRIVATE, "verify").out
    leaking = PRIVATE.replace("bounded", "bypass_policies")
    assert "✗ policy" in soma_on(leaking, "verify").out
    assert "return notes: text" in soma_on(leaking, "access").out
    assert "at most 33 rows" in soma_on(leaking, "explain").out


@pytest.mark.slow
def test_every_kind_of_key_and_row_has_a_history(soma_on):
    source = """cell type Plan { variants { Free Paid(Int) } }
    cell type Doc { file: File, price: Decimal }
    cell A [public] {
        memory {
            pairs: Map<(Int, String), Plan> [versioned]
            names: Map<String, String> [versioned, encrypted]
            days: Map<Date, Float> [versioned]
            docs: Map<Int, Doc> [versioned]
        }
        on upload(file: File) [POST "/docs", max_body("8MiB")] {
            docs.set(1, { file, price: decimal("1.50") })
        }
        on edited() [GET "/edited", scan] { docs.keys |> filter(k => len(docs.history(k)) > 1) }
    }
    test "keys and rows" {
        for n in [1, 2] {
            pairs.set((1, "a b"), Paid(n))
            names.set("__x", "[{n}]")
            days.set(date(2030, 1, 1), 0.5 * n)
            let content = bytes(join(range(0, n * 200000) |> map(i => "{i}"), ","))
            let file = { name: "a", content_type: "text/plain", content }
            assert send_request("POST", "/docs", { files: { file } }).status < 300
        }
        assert (pairs.history((1, "a b")) |> map(c => c.new)) == [Paid(2), Paid(1)]
        assert (names.history("__x") |> map(c => c.new)) == ["[2]", "[1]"]
        assert (days.history(date(2030, 1, 1)) |> map(c => c.new)) == [1.0, 0.5]
        assert (docs.history(1) |> map(c => c.action)) == ["changed", "created"]
        assert edited() == [1]
    }"""
    result = soma_on(source, "test")
    assert "1 passed" in result.out, result
