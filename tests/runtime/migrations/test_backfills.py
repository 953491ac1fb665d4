"""Backfills: their drafts, checks and plans, and their runs on one node."""

import subprocess

import pytest
import trio

from somac.formatter import format_text
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.migrations.runner import CellRunner
from somart.core.operations import prometheus
from tests.runtime.migrations.migration_project import Project

pytestmark = pytest.mark.slow

SHOP = """
cell type Order { user: String, voucher: String? }
cell type User { lang: String, visits: Int }
cell Shop {
    memory {
        orders: Map<Int, Order> [persistent]
    }
    on put(id: Int, order: Map) { orders.set(id, from_json(to_json(order), Order)) }
    on enrol(name: String, user: Map) { users.set(name, from_json(to_json(user), User)) }
    on rows() { [orders.values, users.values] }
}
cell Users {
    memory { users: Map<String, User> [persistent] }
}
"""
LANG = {"{ user: String,": "{ user: String, lang: String?,"}
COPY_LANG = "orders.set(key, { ...row, lang: users[row.user]?.lang })"
COUNT = """let user = users[row.user] ?? fail(500, "no such user")
users.set(row.user, { ...user, visits: user.visits + 1 })"""
USED = {
    "Order> [persistent]": "Order> [persistent]\nused: Map<(Int, String), Bool> [persistent]",
    "users.values]": "users.values, used.keys]",
}
COPY_VOUCHER = "if row.voucher != () { used.set((key, row.voucher), true) }"
NO_VOUCHER = {", voucher: String?": ""}
VOUCHERS = [[1, "A"], [3, "A"]]


@pytest.fixture
def shop(tmp_path, capsys):
    project = Project(tmp_path, capsys, SHOP)
    with project.started() as call:
        call("enrol", "ann", {"lang": "de", "visits": 0})
        for number, voucher in enumerate(["A", None, "A"], 1):
            call("put", number, {"user": "ann", "voucher": voucher})
    return project


def backfill(shop, changes, slots, code):
    shop.edit(changes)
    shop.write("--backfill", slots)
    shop.fill(code)


def migrated(shop):
    with shop.started() as call:
        call.finish()
        return call("rows")


def plan(shop, old="old/main.cell"):
    return " ".join(shop.soma("migrate", "--check", shop.root / old, shop.main)[1].split())


def test_a_backfill_fills_a_field_from_another_cell(shop, capsys):
    backfill(shop, LANG, "orders,users", COPY_LANG)
    text = shop.files[0].read_text()
    assert "use Users.users: Map<String, User> [after 0]\n    backfill (key, row) in orders" in text
    assert format_text(text).text == text
    assert not [x for x in shop.diagnostics() if x.span.source.path == str(shop.files[0])]
    assert "rolling deploy: yes" in plan(shop)
    dry_run = plan(shop, "data")
    assert "backfill slot 'orders' of 'Shop' by migration 1 of 'Shop' (3 rows)" in dry_run
    assert "dry run: migration 1 of Shop: done" in dry_run
    assert [order["lang"] for order in migrated(shop)[0]] == ["de"] * 3
    log = capsys.readouterr().out
    assert "has not finished; `soma serve` runs it" in log
    assert "migration 1 of Shop: backfilling" in log


def test_a_backfill_copies_between_slots_of_one_name(shop):
    changes = {
        "memory { users:": "memory { orders: Map<Int, String> [persistent]\nusers:",
        "users.values]": "Users.orders.values]",
    }
    code = 'Users.orders.set(key, Shop.orders[key]?.voucher ?? "none")'
    backfill(shop, changes, "Shop.orders,Users.orders", code)
    assert migrated(shop)[1] == ["A", "none", "A"]


def test_a_backfill_keeps_expiry_times(tmp_path, capsys):
    def expiry(app):
        return app.engine.hints().get(app.top_level[0].orders.table, "1").expires

    shop = Project(tmp_path, capsys, SHOP.replace("[persistent]", "[persistent, ttl(1d)]", 1))
    with shop.started() as call:
        call("put", 1, {"user": "ann"})
        before = expiry(call.app)
    backfill(shop, LANG, "orders", 'orders.set(key, { ...row, lang: "de" })')
    with shop.started() as call:
        call.finish()
        assert call("rows")[0][0]["lang"] == "de"
        assert expiry(call.app) == before > 0


def test_each_row_counts_once_across_restarts(shop):
    backfill(shop, {}, "orders,users", COUNT)
    spec = shop.spec()
    has_more = True
    starts = 0
    while has_more:
        with shop.started(spec=spec) as call:
            migrations = call.app.migrations
            runner = CellRunner(call.app, migrations, migrations.cells[0], print)
            has_more = trio.run(runner.step, 1, True)
            starts += 1
    assert starts > 6
    assert migrated(shop)[1] == [{"lang": "de", "visits": 3}]


def test_skipped_versions_run_in_their_order_across_cells(shop):
    shop.release({"visits: Int": "visits: Int, tag: String"}, '"{old.lang}-DE"')
    backfill(shop, LANG, "orders,users", COPY_LANG.replace("?.lang", "?.tag"))
    shop.deploy()
    shop.release({", tag: String": ""})
    shop.release({"lang: String?": "lang: String"}, 'fail(500, "not filled")')
    assert "rolling deploy: no" in plan(shop, "data")
    with shop.started() as call:
        assert [order["lang"] for order in call("rows")[0]] == ["de-DE"] * 3
    with shop.started("new") as call:
        call("put", 1, {"user": "bob", "lang": "en"})
        assert call("rows")[1] == []


def test_a_later_edit_keeps_the_digest_and_its_own_fields(shop):
    backfill(shop, LANG, "orders,users", COPY_LANG)
    digests = shop.migrations()[0].digests
    shop.edit({"lang: String?,": "locale: String? [was lang], gift: Bool?,", "users": "people"})
    shop.edit({"User> [persistent": "User> [persistent, was users"})
    assert shop.migrations()[0].digests == digests == ("a6bbda4e2c37",)
    with shop.started() as call:
        call("put", 4, {"user": "ann", "gift": True})
    assert migrated(shop)[0][3].items() >= {"locale": "de", "gift": True}.items()


def test_rows_for_a_cell_that_the_data_never_had_get_its_migrations(shop):
    totals = "cell Totals { memory { totals: Map<(Int, String), Int> [persistent] } }\ncell Users"
    changes = {"cell Users": totals, "users.values]": "totals.values]"}
    backfill(shop, changes, "orders,totals", "totals.set((key, row.user), len(orders.keys))")
    shop.deploy()
    backfill(shop, {}, "totals", "if key[0] == 2 { totals.delete(key) }")
    shop.deploy()
    shop.release({"String), Int>": "String), String>"}, '"of {old}"')
    assert migrated(shop)[1] == ["of 3", "of 3"]


def test_a_backfill_reads_a_slot_that_is_dropped_later(shop):
    backfill(shop, LANG, "orders,users", COPY_LANG)
    shop.deploy()
    shop.release({"on enrol": "//", ", users.values": "", "memory { users": "//"})
    assert migrated(shop)[0][0]["lang"] == "de"


def test_try_rolls_back_the_writes_of_a_backfill(shop):
    helper = f'on count_visit(row: Order) {{ {COUNT}\nfail(409, "no")'
    backfill(shop, {}, "orders,users", f"try {{ count_visit(row) }} }}\n{helper}")
    assert migrated(shop)[1][0]["visits"] == 0


def test_a_moved_field_gets_a_draft(shop):
    shop.edit(USED | NO_VOUCHER)
    assert "move the data to slot 'used'" in shop.write()
    shop.fill(COPY_VOUCHER)
    assert "first deploy a version with the backfill" in plan(shop)
    with shop.started() as call:
        assert call("rows")[::2] == [[{"user": "ann"}] * 3, VOUCHERS]


def test_a_draft_without_its_todo_needs_no_downtime(shop):
    shop.edit(NO_VOUCHER | {"visits: Int": "visits: Int, voucher: String?"})
    shop.write()
    assert "backfill (key, row) in orders" in shop.files[0].read_text()
    shop.fill("")
    assert "rolling deploy: yes" in plan(shop)


JOBS = {
    "each": f"each 9 key in orders.keys {{ let row = orders[key] ?? fail(404)\n{COPY_VOUCHER} }}",
    "a job per row": """for id in orders.keys { later _one(id) } }
    on _one(id: Int) { used.set((id, orders[id]?.voucher ?? ""), true)""",
}


@pytest.mark.parametrize(("job", "is_deleted_earlier"), [("each", True), ("a job per row", False)])
def test_a_removal_asks_about_a_handwritten_job(shop, job, is_deleted_earlier):
    def commit():
        git = ["git", "-C", shop.main.parent, "-c", "user.name=Ann", "-c", "user.email=a@b.c"]
        for words in ("init -q", "add .", "commit -qm change"):
            subprocess.run([*git, *words.split()], check=True)
        shop.deploy()

    handler = f"on copy() {{ {JOBS[job]} }}\n"
    shop.edit(USED | {"on rows": f"{handler}on rows"})
    commit()
    shop.edit({handler: ""})
    if is_deleted_earlier:
        commit()
    shop.edit(NO_VOUCHER)
    question = shop.write()
    assert "if 'copy' has copied the values" in question
    assert "--backfill orders,used`" in question
    backfill(shop, {}, "orders,used", COPY_VOUCHER)
    assert migrated(shop)[2] == VOUCHERS


def test_a_failing_row_is_named_and_can_be_repaired(shop):
    previous = shop.spec()
    backfill(shop, {}, "orders,users", COUNT)
    failure = "cannot backfill row 4 of slot 'orders': .*no such user"
    with shop.started() as call:
        call("put", 4, {"user": "bob"})
        with pytest.raises(SomaError, match=failure):
            call.finish()
        gauges = {family.name: family.samples for family in prometheus._machinery(call.app)}
        assert [sample.value for sample in gauges["soma_stopped_migrations"]] == [1]
    assert "cannot backfill row" in plan(shop, "data")
    with shop.started(spec=previous) as call:
        call("enrol", "bob", {"lang": "en", "visits": 0})
    assert [user["visits"] for user in migrated(shop)[1]] == [3, 1]


def test_a_failure_after_skipped_versions_leaves_the_data_to_the_old_version(shop):
    previous = shop.spec()
    with shop.started(spec=previous) as call:
        call("put", 4, {"user": "bob"})
    shop.release(NO_VOUCHER)
    backfill(shop, {}, "orders,users", COUNT)
    shop.deploy()
    shop.release({"visits: Int": "visits: String"}, '"{old.visits}"')
    with pytest.raises(SomaError, match="Correct the backfill, or the row with the version before"):
        migrated(shop)
    with shop.started(spec=previous) as call:
        call("enrol", "bob", {"lang": "en", "visits": 0})
    assert [user["visits"] for user in migrated(shop)[1]] == ["3", "1"]


def test_a_corrected_backfill_resumes(shop, monkeypatch):
    monkeypatch.setattr(limits, "MIGRATION_ROWS", 1)
    guard = '\nrequire user.visits < 2 else "too many"'
    backfill(shop, {}, "orders,users", COUNT + guard)
    with pytest.raises(SomaError, match="too many"):
        migrated(shop)
    shop.edit({guard: ""}, shop.files[0])
    with pytest.raises(SomaError, match="differs from the one that has run") as refusal:
        migrated(shop)
    annotation = refusal.value.message.split("`migrate 1 ")[1].split("`")[0]
    shop.edit({"of Shop": f"of Shop {annotation}"}, shop.files[0])
    assert migrated(shop)[1][0]["visits"] == 3


@pytest.mark.parametrize("is_skipped", [False, True])
@pytest.mark.parametrize(
    ("constraint", "message"),
    [
        (", unique(lang)]", r"unique\(lang\)"),
        (", references(lang -> users)]", "foreign key"),
        (']\ninvariant orders[_key]?.lang != "de"', "invariant"),
    ],
)
def test_a_backfill_obeys_constraints(shop, constraint, message, is_skipped):
    changes = LANG | {"Order> [persistent]": f"Order> [persistent{constraint}"}
    backfill(shop, changes, "orders,users", COPY_LANG)
    if is_skipped:
        shop.deploy()
        shop.release({", visits: Int": ""})
    with pytest.raises(SomaError, match=message):
        migrated(shop)


def test_a_backfill_cannot_extend_its_own_slot(shop):
    backfill(shop, {}, "orders", "orders.set(key + 3, row)")
    with pytest.raises(SomaError, match="cannot add a row to 'orders'"):
        migrated(shop)


def test_a_migration_of_another_branch_has_overtaken_the_backfill(shop):
    shop.write("--convert", "users")
    shop.fill("{ ...old, lang: uppercase(old.lang) }")
    shop.deploy()
    migrated(shop)
    backfill(shop, LANG, "orders,users", COPY_LANG)
    shop.edit({"[after 1]": "[after 0]"}, shop.files[0])
    assert "with `[after 1]`" in plan(shop)
    with pytest.raises(SomaError, match=r"with `\[after 1\]`"):
        migrated(shop)
    shop.edit({"[after 0]": "[after 1]"}, shop.files[0])
    assert migrated(shop)[0][0]["lang"] == "DE"


def test_backfills_of_two_branches_need_an_order(shop):
    backfill(shop, {}, "orders,users", COUNT)
    backfill(shop, {}, "users,orders", "users.set(key, row)\norders.delete(row.visits)")
    assert not shop.errors()
    shop.edit({"[after 1]": "[after 0]"}, shop.files[1])
    assert {error.code for error in shop.errors()} == {"E416"}


def test_wrong_backfills(shop):
    backfill(shop, LANG, "orders,users", COPY_LANG)
    text = shop.files[0].read_text()
    conversion = "convert orders(old: Order) -> Order { old }\nbackfill ("
    for old, new, message in [
        (" [after 0]", "", "must say which version"),
        ("[after 0]", "[after 2]", "has no migration 2"),
        ("use Users.", "use People.", "no cell is stored as"),
        ("use Users.", "// ", "does not declare 'users'"),
        ("use orders", "// ", "does not declare 'orders'"),
        ("users", "clients", "has no such slot"),
        ("in orders", "in users", "a slot of its own cell"),
        ("Map<Int, Order>", "List<Order>", "only Maps"),
        ("users[row.user]?.lang", '"{print(1)}"', "a backfill cannot use `print`"),
        ("users[row.user]?.lang", '"{users.backend}"', "cannot use 'users' in this way"),
        ("?.lang", "?.visits", "expected String"),
        ("set(key,", "set(row.user,", "key of slot 'orders'"),
        ("visits: Int", "visits: Bool", "has changed since migration 1"),
        ("backfill (", conversion, "which the same migration converts"),
    ]:
        shop.files[0].write_text(text.replace(old, new))
        messages = [error.message for error in shop.errors()]
        assert any(message in actual for actual in messages), (message, messages)


def test_the_other_commands_accept_a_backfill(shop, monkeypatch):
    rule = 'rule "counted" for user in users { user.visits >= 0 || user.visits < 0 }\non rows'
    backfill(shop, USED | {"on rows": rule}, "orders,users,used", f"{COPY_VOUCHER}\n{COUNT}")
    monkeypatch.chdir(shop.main.parent)
    for command in ("check", "explain", "doc", "verify", "fix", "build"):
        code, output = shop.soma(command, shop.main)
        assert code == 0, output
        assert "backfill_orders__" not in output, output
