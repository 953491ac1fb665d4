"""The schema file, and the ways out after merges, switches of the branch and `git revert`."""

import json
import re
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from somac.cli.data_commands.migrate_baseline import read_version
from somac.cli.pipeline import compile_pipeline
from somac.data.schema_entries import schema_from
from somac.data.schema_file import read_schema_file
from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.testing import TestApp
from tests.runtime.migrations.migration_project import HOLE, NESTED, ROWS, Project

pytestmark = pytest.mark.slow

SHOP = """
cell type Line {
    memo: String?
    sku: String
    units: Int
}
cell type Size {
    variants {
        Small = "small"
    }
}
cell type Order {
    fax: String?
    customer: String
    size: Size
    lines: List<Line>
    cents: Int
}
cell Shop {
    memory {
        orders: Map<Int, Order> [persistent]
        stock: Map<String, Int> [persistent]
    }
    on put(id: Int, order: Map) { orders.set(id, from_json(to_json(order), Order)) }

    on show(id: Int) { to_json(orders[id]) }
}
"""
ORDER = {"customer": "ann", "size": "small", "lines": [{"sku": "tea", "units": 2}], "cents": 5}
NO_FAX = {"    fax: String?\n": ""}
NO_MEMO = {"    memo: String?\n": ""}
GIFT = {"    cents: Int\n": "    cents: Int\n    gift: String?\n"}
WEIGHT = {"    units: Int\n": "    units: Int\n    weight: Int = 1\n"}
STRING_CENTS = {"cents: Int": "cents: String"}
STRING_STOCK = {"Map<String, Int>": "Map<String, String>"}
SCHEMA = Path("main.schema.toml")


class Repository(Project):
    """A project in git, whose directory is the working directory."""

    def git(self, *words, code=0):
        identity = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
        done = subprocess.run(["git", *identity, *words], capture_output=True, text=True)
        assert done.returncode == code, done.stdout + done.stderr

    def commit(self):
        self.git("add", "-A")
        self.git("commit", "-m", "change")

    def migrate(self, *words, code=0):
        result = self.soma("migrate", *words)
        assert result[0] == code, result[1]
        return result[1]

    def change(self, changes, *values, branch=None):
        """Commit an edit with what `--write` writes for it, on a new branch from `base`."""
        if branch:
            self.git("checkout", "-b", branch, "base")
        self.edit(changes)
        self.migrate("--write")
        if values:
            self.fill(*values)
        self.commit()

    def put(self, order):
        code, output = self.soma("run", "put", 1, json.dumps(order))
        assert code == 0, output

    def show(self):
        code, output = self.soma("run", "show", 1)
        assert code == 0, output
        return json.loads(output.splitlines()[0])

    def refusal(self):
        code, output = self.soma("run", "show", 1)
        assert code == 1, output
        return output


@pytest.fixture
def repository(tmp_path, capsys, monkeypatch):
    def create(text=SHOP, has_file=True):
        shop = Repository(tmp_path, capsys, text)
        monkeypatch.chdir(shop.main.parent)
        Path(".gitignore").write_text(".soma_data*\n")
        if has_file:
            shop.migrate("--write")
        shop.git("init", "-b", "main")
        shop.commit()
        shop.git("tag", "base")
        return shop

    return create


# --- the schema file ------------------------------------------------------------------------------


@pytest.mark.parametrize(("edit", "versions"), [({}, 1), (GIFT, 2)])
def test_a_check_compiles_each_version_once(repository, monkeypatch, edit, versions):
    shop = repository()
    shop.change(NO_FAX)
    shop.edit(edit)
    shop.migrate("--write")
    compilations = Mock(wraps=compile_pipeline.compile_modules)
    monkeypatch.setattr(compile_pipeline, "compile_modules", compilations)
    shop.migrate("--check")
    assert compilations.call_count == versions


def test_the_file_gives_back_the_types_and_tables(repository):
    more = """
    cell type Edit { a: Int }
    cell Till [was Old] {
        memory { edits: Map<(Int, Int), Patch<Edit>> [persistent, was patches, ttl(1d)] }
        state review { initial: open  open -> spam  spam [was junk] }
        workflow greet(id: Int) [was welcome] { step waiting: sleep 1d }
        on start() { later _mail(1) }
        on _mail(id: Int [ge(0)], file: File?) [was _send] { id }
    }"""
    shop = repository(NESTED + ROWS + more)
    actual = read_version("main.cell", is_checked=False).schema
    recorded = schema_from(read_schema_file("main.cell").cells)
    assert recorded.tables.keys() == actual.tables.keys()
    assert recorded.types.sums == actual.types.sums
    assert recorded.types.records.items() <= actual.types.records.items()
    assert recorded.handlers == {"Old._send": actual.handlers["Old._send"]}
    for name in ("Old.patches", "Old.#machine.review"):
        assert replace(recorded.tables[name], cell_name="Till") == actual.tables[name]
    assert shop.migrate("--write") == "nothing to write: no change needs a further migration\n"


def test_a_forgotten_migration_fails_the_check_until_it_is_written(repository):
    shop = repository()
    shop.put(ORDER)
    shop.edit(STRING_CENTS)
    shop.commit()
    assert "a migration of 'Shop' is missing for 'orders'" in shop.migrate("--check", code=1)
    assert json.loads(shop.migrate("--check", "--json", code=1))["plan"] is None
    assert f"kept {SCHEMA}" in shop.migrate("--write", "HEAD")
    shop.migrate("--write")
    assert "is unfinished" in shop.migrate("--check", code=1)
    shop.fill("to_string(old.cents)")
    shop.migrate("--check")  # although HEAD does not have the type that the migration takes
    shop.commit()
    assert "was recorded with a `todo`" in shop.migrate("--check")
    shop.migrate("--write")
    shop.commit()
    assert shop.migrate("--check") == f"{SCHEMA} is up to date, and no migration is missing\n"
    assert shop.migrate("--require-rolling").startswith("warning: nothing was compared")
    assert shop.show()["cents"] == "5"


def test_a_compatible_edit_needs_the_command_only_for_the_check(repository):
    shop = repository()
    shop.edit(GIFT)
    shop.put(ORDER | {"gift": "Eve"})
    assert shop.soma("check")[0] == 0
    assert shop.migrate("--check", code=1).startswith(f"error: {SCHEMA} is out of date")
    shop.commit()
    shop.edit({"    gift: String?\n": ""})  # only HEAD knows this field
    assert "removes: field 'gift'" in shop.migrate("--write")
    assert "gift" not in shop.show()
    assert "migration 1 of 'Shop' will run" in shop.migrate("--check")


def test_a_version_is_not_called_compatible_with_itself(repository):
    shop = repository(has_file=False)
    shop.put(ORDER)
    shop.edit(STRING_CENTS)
    shop.commit()
    output = shop.migrate("--require-rolling")
    assert output.startswith("warning: nothing was compared")
    assert "compatible" not in output
    assert "`soma migrate --write .soma_data`" in shop.refusal()
    assert "warning: nothing was compared" in shop.migrate("--write")
    shop.migrate("--write", ".soma_data")
    shop.fill("to_string(old.cents)")
    assert shop.show()["cents"] == "5"


def test_the_file_is_a_baseline_without_git(tmp_path, capsys, monkeypatch):
    shop = Repository(tmp_path, capsys, SHOP)
    monkeypatch.chdir(shop.main.parent)
    shop.migrate("--write")
    shop.put(ORDER)
    shop.edit(STRING_CENTS)
    shop.migrate("--write")
    shop.edit(NO_FAX)
    assert "wrote migrations/shop_002" in shop.migrate("--write")
    shop.files[0].write_text(HOLE.sub("to_string(old.cents)", shop.files[0].read_text()))
    shop.migrate("--check")
    assert shop.show()["cents"] == "5"
    SCHEMA.write_text(SCHEMA.read_text().replace("format = 1", "format = 2"))
    assert "upgrade Soma" in shop.migrate("--write", code=1)


def test_an_unfinished_or_deleted_migration_is_written_again(repository):
    shop = repository()
    shop.edit(STRING_CENTS)
    shop.commit()
    shop.migrate("--write")
    shop.edit(NO_FAX)
    shop.migrate("--write")
    (file,) = shop.files
    text = file.read_text()
    assert ("Int is String now" in text, "'fax' of 'Order' was removed" in text) == (True, True)
    shop.commit()
    file.unlink()
    shop.migrate("--write")
    assert file.read_text() == text


def test_a_change_that_no_migration_settles_is_not_recorded(repository):
    shop = repository()
    shop.edit({"Int> [persistent": "Int> [persistent, ttl(1d)"})
    shop.commit()
    shop.migrate("--write", code=1)
    assert "expire_existing(1d)" in shop.migrate("--check", code=1)
    shop.change({"ttl(1d)": "ttl(1d), expire_existing(1d)"})
    shop.migrate("--check")


BACKGROUND = {
    "job '_mail'": "on start() { later _mail(1) [in 1d] }  on _mail(id: Int) { id }",
    "workflow 'greet'": "on start() { greet(1) }  workflow greet(id: Int) { step idle: sleep 1d }",
    "state machine 'review'": (
        'on start() { transition("r", "spam") }  state review { initial: open  open -> spam }'
    ),
}


@pytest.mark.parametrize("title", BACKGROUND)
def test_a_removal_is_acknowledged_but_its_rows_still_prevent_the_start(repository, title):
    shop = repository(SHOP.replace("    on show", f"{BACKGROUND[title]}\n    on show"))
    assert shop.soma("run", "start")[0] == 0
    shop.edit({BACKGROUND[title]: ""})
    shop.commit()
    shop.migrate("--check", code=1)
    assert "acknowledges" in shop.migrate("--check", "base", code=1)
    assert re.search(f"removes: .*{title.removeprefix('state ')}", shop.migrate("--write"))
    shop.migrate("--check")
    shop.change(GIFT)
    assert f"{title} of 'Shop' is removed" in shop.migrate("--require-rolling", "base")
    # The migration deletes states, but neither jobs nor unfinished runs.
    assert (shop.soma("run", "show", 1)[0] == 0) == title.startswith("state")
    for file in shop.files:
        file.write_text("migrate 1 of Shop {}\n")
    shop.change({"    on show": f"{BACKGROUND[title]}\n    on show"})
    assert SCHEMA.read_text().endswith("[removed]\n")


def test_what_may_be_a_rename_is_not_acknowledged_without_a_question(repository):
    shop = repository(SHOP.replace("    on show", BACKGROUND["job '_mail'"] + "\n    on show"))
    shop.edit({"_mail": "_send"})
    line = '"Shop._mail" = "job"'
    assert f"`[was _mail]`; or else add `{line}`" in shop.migrate("--write", code=1)
    shop.migrate("--check", code=1)
    SCHEMA.write_text(f"{SCHEMA.read_text()}{line}\n")
    shop.migrate("--write")
    shop.migrate("--check")


# --- merges ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("migrated", "values"), [(NO_FAX, ()), (NO_MEMO, ()), (STRING_CENTS, ["to_string(old.cents)"])]
)
def test_a_migration_carries_along_the_fields_of_another_branch(repository, migrated, values):
    shop = repository()
    shop.change(migrated, *values, branch="bob")
    shop.change(WEIGHT | {"    size: Size\n": "    gift: String?\n    size: Size\n"}, branch="ann")
    shop.git("tag", "deployed")
    lines = [{"sku": "tea", "units": 2, "weight": 7}, {"sku": "cup", "units": 1, "weight": 9}]
    shop.put(ORDER | {"gift": "Eve", "lines": lines})
    shop.git("merge", "bob")
    shop.migrate("--check")
    shop.migrate("--check", "deployed")
    assert shop.migrate("--write", "deployed").startswith("nothing to write")
    with shop.started(data="app/.soma_data") as call:
        before = call("show", 1)
        call.finish()
        assert call("show", 1) == before
    order = json.loads(before)
    assert (order["gift"], [line["weight"] for line in order["lines"]]) == ("Eve", [7, 9])


def test_the_records_of_lists_and_jobs_keep_the_fields_of_another_branch(repository):
    members = """
    on start(id: Int) {
        let order = orders[id] ?? fail(404, "no order")
        log.append(order)
        later _mail(order) [in 1d]
    }
    on _mail(order: Order) { order.cents }
    on logged() { to_json(log.list) }"""
    text = SHOP.replace("memory {", "memory { log: List<Order> [persistent]")
    shop = repository(text.replace("    on show", f"{members}\n    on show"))
    # The field is required, since jobs need no migration for an optional one.
    shop.change({"    customer: String\n": ""}, branch="bob")
    shop.change(GIFT, branch="ann")
    shop.put(ORDER | {"gift": "Eve", "fax": "1"})
    assert shop.soma("run", "start", 1)[0] == 0
    shop.git("merge", "bob")
    with shop.started(data="app/.soma_data") as call:
        assert json.loads(call("logged"))[0]["gift"] == "Eve"
    with App(shop.spec(), StandaloneEngine(Path(".soma_data"))) as app:
        (outbox,) = app.outboxes.values()
        ((_, job),) = app.engine.hints().scan(outbox)
    (order,) = job.value["args"]
    assert (order["gift"], "customer" in order) == ("Eve", False)


def test_a_file_that_is_compared_with_itself_keeps_its_verdict(repository):
    output = repository().migrate("--check", "main.cell")
    assert output.splitlines() == [
        "compatible: nodes can be upgraded one by one",
        "warning: nothing was compared, because both versions are the same",
    ]


def test_a_field_passes_a_split_a_new_key_and_a_further_migration(repository):
    shop = repository()
    faxes = "faxes: Map<Int, String> [persistent]\n        stock:"
    shop.change(NO_FAX | {"stock:": faxes}, "old.fax", branch="bob")
    shop.change({"<Int,": "<String,", "id: Int": "id: String"}, *['"{key}"'] * 2)
    shop.change(NO_MEMO)
    shop.change(GIFT | WEIGHT, branch="ann")
    lines = [{"sku": "tea", "units": 2, "weight": 7}]
    shop.put(ORDER | {"gift": "Eve", "fax": "1", "lines": lines})
    shop.git("merge", "bob")
    shop.migrate("--check")
    order = shop.show()
    assert (order["gift"], order["lines"], "fax" in order) == ("Eve", lines, False)


def test_a_job_of_another_branch_gets_its_own_migration(repository):
    shop = repository()
    shop.change(STRING_CENTS, "to_string(old.cents)", branch="bob")
    job = "on mail(order: Order) { later _mail(order) [in 1d] }  on _mail(order: Order) { 1 }"
    shop.change({"    on show": f"    {job}\n    on show"}, branch="ann")
    assert shop.soma("run", "mail", json.dumps(ORDER))[0] == 0
    shop.git("merge", "bob")
    assert "is missing for job '_mail'" in shop.migrate("--check", code=1)
    shop.migrate("--write")
    shop.fill("to_string(order.cents)")
    assert shop.show() is None


def test_a_field_is_not_carried_to_another_item(repository):
    shop = repository()
    shop.git("checkout", "-b", "bob")
    shop.migrate("--write", "--convert", "orders")
    shop.fill("{ ...old, lines: reverse(old.lines) }")
    shop.commit()
    shop.change(WEIGHT, branch="ann")
    lines = [{"sku": "tea", "units": 2, "weight": 7}, {"sku": "cup", "units": 1, "weight": 9}]
    shop.put(ORDER | {"lines": lines})
    shop.git("merge", "bob")
    assert "declare that field in the types of the migration file" in shop.refusal()
    shop.edit(WEIGHT, shop.files[0])
    assert [line["weight"] for line in shop.show()["lines"]] == [9, 7]


def test_a_variant_of_another_branch_needs_the_migration_written_again(repository):
    shop = repository()
    shop.change(NO_FAX, branch="bob")
    shop.change({'"small"\n': '"small"\n        Large = "large"\n'}, branch="ann")
    shop.git("tag", "deployed")
    shop.put(ORDER | {"size": "large"})
    shop.git("merge", "bob")
    for output in (shop.migrate("--write", "deployed", code=1), shop.refusal()):
        assert "`soma migrate --write --replace OLD`" in output
    shop.migrate("--write", "--replace", "deployed")
    shop.migrate("--check", "deployed")
    assert shop.show()["size"] == "large"


@pytest.mark.parametrize("has_conflict", [False, True])
def test_a_slot_of_another_branch_gets_its_own_migration(repository, has_conflict):
    shop = repository()
    shop.change(STRING_CENTS, "to_string(old.cents)", branch="bob")
    archive = {"        stock:": "        archive: Map<Int, Order> [persistent]\n        stock:"}
    shop.change(archive | {"orders.set": "archive.set", "orders[id]": "archive[id]"}, branch="ann")
    if has_conflict:
        shop.edit({"migrations = 0": "migrations = 0 # edited"}, SCHEMA)
        shop.commit()
    shop.put(ORDER)
    shop.git("checkout", "bob")
    shop.git("merge", "ann", code=int(has_conflict))
    shop.migrate("--check", code=1)
    assert "wrote migrations/shop_002_convert_archive.cell" in shop.migrate("--write")
    assert "Copy" not in shop.files[1].read_text()
    shop.fill("to_string(old.cents)")
    shop.commit()
    shop.migrate("--check")
    assert shop.show()["cents"] == "5"


@pytest.mark.parametrize("is_same_slot", [False, True])
def test_of_two_migrations_with_one_number_the_deleted_one_is_written_again(
    repository, is_same_slot
):
    shop = repository()
    if is_same_slot:
        shop.change(NO_MEMO, branch="bob")
    else:
        shop.change(STRING_STOCK, "to_string(old)", branch="bob")
    shop.change(NO_FAX, branch="ann")
    shop.change(WEIGHT)
    shop.git("tag", "deployed")
    shop.put(ORDER | {"lines": [{"sku": "tea", "units": 2, "weight": 7, "memo": "hot"}]})
    shop.git("merge", "bob", code=1)  # the digests differ
    if is_same_slot:
        shop.git("checkout", "--ours", "migrations")
    else:
        assert "delete the other and run `soma migrate --write`" in shop.migrate("--check", code=1)
        shop.files[1].unlink()
    shop.migrate("--check", code=1)
    assert "wrote migrations/shop_002" in shop.migrate("--write")
    if not is_same_slot:
        shop.fill("to_string(old)")
    shop.migrate("--check")
    shop.commit()
    shop.migrate("--check")
    shop.migrate("--check", "deployed")
    assert shop.show()["lines"][0]["weight"] == 7


def test_additions_of_two_branches_merge_without_a_conflict(repository):
    shop = repository()
    shop.change({"    units: Int\n": "    units: Int\n    note: String?\n"} | GIFT, branch="ann")
    seen = "        seen: Map<Int, Bool> [persistent]\n"
    shop.change(
        {"        stock:": f"{seen}        stock:", '"small"': '"small", Large = "large"'},
        branch="bob",
    )
    shop.git("rebase", "ann")
    assert "is up to date" in shop.migrate("--check")


# --- switching and reverting ----------------------------------------------------------------------


def test_no_hint_takes_the_field_of_another_branch_for_a_renamed_one(repository):
    shop = repository()
    shop.change(GIFT, branch="ann")
    shop.put(ORDER | {"gift": "Eve"})
    shop.change({"    size: Size\n": "    colour: String?\n    size: Size\n"}, branch="bob")
    checks = [shop.migrate("--check", old, code=1) for old in ("ann", ".soma_data")]
    assert not [output for output in (shop.refusal(), *checks) if "[was" in output]
    assert "merge that branch" in shop.refusal()
    assert "if another branch has added 'gift'" in shop.migrate("--write", ".soma_data")
    shop.git("stash", "--include-untracked")
    shop.git("merge", "ann")
    shop.migrate("--check", "ann")
    assert (shop.show()["gift"], shop.show()["colour"]) == ("Eve", None)


@pytest.mark.parametrize("own", [GIFT, NO_MEMO])
def test_the_data_of_another_branchs_migration_can_be_archived(repository, own):
    shop = repository()
    shop.change(NO_FAX, branch="ann")
    shop.put(ORDER)
    shop.change(own, branch="bob")
    assert "merge that branch or, in development, archive the data with --fresh" in shop.refusal()
    assert shop.soma("run", "--fresh", "put", 1, json.dumps(ORDER))[0] == 0
    assert shop.show()["cents"] == 5


def test_a_reverted_migration_gets_a_way_back(repository):
    shop = repository()
    shop.change(STRING_CENTS, "to_string(old.cents)")
    shop.put(ORDER | {"cents": "5"})
    shop.git("revert", "--no-edit", "HEAD")
    assert "restore the migration's file and `use migrations`" in shop.refusal()
    shop.git("checkout", "HEAD~", "--", "migrations")
    assert "add `use migrations`" in shop.migrate("--write")
    shop.main.write_text(f"use migrations\n{shop.main.read_text()}")
    shop.migrate("--write")
    shop.fill("to_int(old.cents) ?? 0")
    shop.migrate("--check")
    assert shop.show()["cents"] == 5


def test_a_reverted_field_gets_a_migration_from_the_data(repository):
    shop = repository()
    shop.change(GIFT)
    shop.put(ORDER | {"gift": "Eve"})
    shop.git("revert", "--no-edit", "HEAD")
    assert "`soma migrate --write .soma_data`" in shop.refusal()
    assert "removes: field 'gift'" in shop.migrate("--write", ".soma_data")
    shop.migrate("--check")
    assert "gift" not in shop.show()


# --- what another branch has added ----------------------------------------------------------------


def merge_and_write(shop, code=0):
    """Merge the branch `other`, with a conflict in the schema file."""
    Path(".git/info/attributes").write_text(f"{SCHEMA} merge=binary\n")
    shop.git("merge", "other", code=1)
    return shop.migrate("--write", code=code)


@pytest.mark.parametrize("copy", ["line", "{ ...line, units: 1 }"])
def test_a_backfill_loses_no_field_of_a_record_that_it_copies(repository, copy):
    shop = repository(SHOP.replace("Int> [", "Line> [").replace("(orders[id])", '(stock["tea"])'))
    shop.git("checkout", "-b", "other")
    shop.migrate("--write", "--backfill", "orders,stock")
    shop.fill(f"for line in row.lines {{ stock.set(line.sku, {copy}) }}")
    shop.commit()
    shop.change(WEIGHT, branch="weights")
    shop.put(ORDER | {"lines": [{"sku": "tea", "units": 2, "weight": 7}]})
    merge_and_write(shop)
    if copy == "line":
        with shop.started("app/.soma_data") as call:
            call.finish()
            assert json.loads(call("show", 1))["weight"] == 7
    else:
        assert "declare that field" in shop.migrate("--check", ".soma_data", code=1)


def test_a_copy_does_not_inherit_the_field_of_the_row_that_it_replaces(repository):
    stocked = 'Order))  stock.set("tea", from_json(to_json(order.stocked), Line)) }'
    source = SHOP.replace("Int> [", "Line> [").replace("Order)) }", stocked)
    shop = repository(source.replace("to_json(order)", 'to_json(without(order, "stocked"))'))
    shop.git("checkout", "-b", "other")
    shop.migrate("--write", "--backfill", "orders,stock")
    shop.fill("for line in row.lines { stock.set(line.sku, line) }")
    shop.commit()
    shop.change(WEIGHT, branch="weights")
    line = {"sku": "tea", "units": 2, "weight": 7}
    shop.put(ORDER | {"lines": [line], "stocked": line | {"weight": 9}})
    merge_and_write(shop)
    assert "declare that field" in shop.migrate("--check", ".soma_data", code=1)


def test_a_job_keeps_a_parameter_that_its_conversion_does_not_know(repository):
    shop = repository("""cell Shop {
        memory { sent: List<String> [persistent] }
        on mail(
            zip: Int,
            copies: Int,
        ) { sent.append(to_json([zip])) }
        on plan() {
            later mail(
                5,
                1,
            ) [in 1d]
        }
        on report() { sent.list }
    }""")
    shop.change({"zip: Int": "zip: String", "5,": '"5",'}, "to_string(zip)", branch="other")
    language = {") { sent": 'lang: String = "en") { sent', "[zip]": "[zip, lang]"}
    shop.change(language | {") [in": '"de") [in'}, branch="languages")
    with TestApp(shop.spec(), shop.root / "data") as app:
        app.Shop.plan()
    merge_and_write(shop)
    shop.migrate("--check", "HEAD")
    with TestApp(shop.spec(), shop.root / "data") as app:
        app.clock.move(days=2)
        assert app.Shop.report() == ['["5", "de"]']


def test_the_file_is_not_updated_for_a_merge_that_cannot_start(repository):
    shop = repository()
    shop.change({"    lines: List<Line>\n": ""}, branch="other")
    shop.change(WEIGHT, branch="weights")
    assert f"kept {SCHEMA}" in merge_and_write(shop, code=1)
    shop.commit()
    shop.migrate("--check", code=1)


def test_a_conflict_in_a_migration_file_has_a_way_out(repository):
    shop = repository()
    shop.change(NO_FAX, branch="other")
    shop.change(NO_MEMO, branch="memos")
    assert "keep only the version that has run" in merge_and_write(shop, code=1)
    shop.git("checkout", "--ours", "migrations")
    assert "removes: field 'fax'" in shop.migrate("--write")
