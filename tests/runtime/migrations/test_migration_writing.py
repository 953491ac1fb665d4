"""`soma migrate --write` writes what follows from a change, and guesses nothing."""

import json
import shutil
import subprocess
from functools import partial

import pytest

from tests.runtime.migrations.migration_project import NESTED, ROWS, Project
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow

SIMPLE = "cell type Row { a: Int, b: Int?, c: Int? }" + ROWS


@pytest.fixture
def project(tmp_path, capsys):
    return partial(Project, tmp_path, capsys)


def without_gone(value):
    if isinstance(value, dict):
        return {key: without_gone(item) for key, item in value.items() if key != "gone"}
    return [*map(without_gone, value)] if isinstance(value, list) else value


def test_fields_are_removed_at_any_depth_with_a_way_back(project):
    shop, part = project(NESTED + ROWS), {"a": 1, "gone": 2}
    row = {"part": part, "maybe": part, "parts": [part], "named": {"x": part}, "fixed": {}}
    row |= {"tree": {"children": [{"children": [], "gone": 1}]}, "kind": {"kind": "boxed", **part}}
    first = shop.spec()
    with shop.started(spec=first) as call:
        call("put", row)
        before = json.loads(call("show"))
    shop.release({", gone: Int?": ""})
    assert not [d for d in shop.diagnostics() if "migrations" in d.span.source.path]
    shop.edit({"of Shop": "of Shop [hold]"}, shop.files[0])
    with shop.started() as call:
        assert json.loads(call("show")) == without_gone(before)
        call("put", without_gone(row) | {"parts": [{"a": 7}]})
    with shop.started(spec=first) as call:
        after = json.loads(call("show"))
        assert (after["parts"], after["part"]) == ([{"a": 7, "gone": None}], part)


@pytest.mark.parametrize(
    "change",
    [
        {", b: Int?": ""},
        {", b: Int?": "", "a: Int": "z: Int [was a]"},
        {", b: Int?": "", "a: Int": "a: Int [ge(0)]"},
    ],
)
def test_removing_an_optional_field_takes_one_command_and_no_downtime(project, change):
    shop = project(SIMPLE)
    shop.edit(change)
    assert shop.write().splitlines() == [
        "wrote migrations/shop_001_convert_rows.cell",
        "added `use migrations` to main.cell",
        "removes: field 'b' of 'Row' in slot 'rows'",
        "recorded the schema in main.schema.toml",
    ]
    assert [migration.is_rolling for migration in shop.migrations()] == [True]


@pytest.mark.parametrize(
    ("change", "hole"),
    [
        ({"a: Int": "a: Int, d: Bool"}, "the new field 'd' of 'Row', of type Bool"),
        ({"b: Int?": "b: Int"}, "field 'b' of 'Row', if it is ()"),
        ({"b: Int?": "d: Int?"}, "if it was 'b', declare it `[was b]` instead"),
        ({"b: Int?": "d: Decimal?"}, "if it was 'b', declare it `[was b]` instead"),
        ({"rows": "lines", "Row": "Line"}, "slot 'lines'; a renamed slot needs `was rows`"),
        ({"rows": "lines"}, "or else declare `lines: Map<String, Row> […, was rows]`"),
    ],
)
def test_what_would_be_a_guess_does_not_compile(project, change, hole):
    shop = project(SIMPLE)
    shop.edit(change)
    assert hole in shop.write()
    (error,) = shop.errors()
    assert (error.code, hole in error.message) == ("E396", True)


def test_a_field_that_may_have_moved_is_not_removed_without_a_question(project):
    shop = project("cell type Part { x: Int }\ncell type Row { city: String, part: Part }" + ROWS)
    shop.edit({"city: String, ": "", "x: Int": 'x: Int, town: String = ""'})
    question = "'city' of 'Row' in slot 'rows', or else first move the data to field 'town'"
    assert question in shop.write()
    shop.fill("")
    shop.deploy()
    shop.edit({"x: Int, ": "", "memory {": "memory { xs: List<Float> [persistent]\n"})
    assert "'x' of 'Part' in slot 'rows', or else first move the data to slot 'xs'" in shop.write()


def test_a_rename_after_a_pending_migration_asks_for_the_stored_name(project):
    row = "cell type Part { x: Int }\ncell type Row { b: Int?, part: Part? [was first] }"
    shop = project(row + ROWS)
    shop.edit({"b: Int?, ": ""})
    shop.write()
    shop.edit({"part: Part? [was first]": "piece: Part?"})
    assert "if it was 'part', declare it `[was first]` instead" in shop.write()


def test_arguments_and_components_are_not_paired_by_position(project):
    shop = project("""
    cell type Move { variants { Pay(Int, Int), Stop } }
    cell Shop {
        memory { moves: Map<String, Move> [persistent] }
        on fill() { later _send("a", "b")  later _log(1, 2) }
        on _send(sender: String, recipient: String) { 1 }
        on _log(level: Int, code: Int) { 1 }
    }""")
    changes = {"Int, Int": "Int", '"a", ': "", "sender: String, recipient": "address"}
    shop.edit(changes | {"1, 2": "2", "level: Int, ": ""})
    output = shop.write()
    assert "it may come from part_0 or part_1" in output
    assert "it may come from sender or recipient" in output
    assert "removes: parameter 'level' in the jobs of '_log'" in output
    shop.fill("part_1", "recipient")
    assert shop.errors() == []


def test_maps_share_no_todo_and_no_helper_of_another_type(project):
    maps = "kg: Map<String, Int>, cm: Map<String, Int>, a: Map<String, M?>, b: Map<String, M>"
    rows = ROWS.replace("memory {", "memory { more: Map<String, Map<String, Int>> [persistent]\n")
    shop = project(f"cell type M {{ x: Int, y: Int? }}\ncell type Row {{ {maps} }}{rows}")
    with shop.started() as call:
        call("put", {"kg": {"k": 500}, "cm": {"k": 5}, "a": {"k": None}, "b": {}})
    values = "0.0", "entry.value / 1000.0", "entry.value * 1.0"
    shop.release({"String, Int>": "String, Float>", ", y: Int?": ""}, *values)
    with shop.started() as call:
        row = json.loads(call("show"))
    assert row == {"kg": {"k": 0.5}, "cm": {"k": 5.0}, "a": {"k": None}, "b": {}}


def test_a_second_run_knows_the_scalars_that_the_first_has_introduced(project):
    shop = project(SIMPLE)
    shop.edit({"a: Int": "a: Decimal", "b: Int?": "b: Date?"})
    shop.write()
    shop.fill("()")
    assert shop.write().startswith("nothing to write")


def test_a_file_that_outlives_its_edit_is_reported(project):
    shop = project(SIMPLE.replace("memory {", "memory { tags: List<Int> [persistent]\n"))
    shop.edit({", b: Int?": ""})
    shop.write()
    shop.edit({"a: Int": "a: Int, b: Int?"})
    assert shop.write().splitlines()[1:] == [
        "kept migrations/shop_001_convert_rows.cell, which OLD lacks",
        "removes: field 'b' of 'Row' in slot 'rows'",
        "  = hint: if these files have run nowhere, `--replace` writes them again",
        "recorded the schema in main.schema.toml",
    ]
    shop.edit({"tags: List<Int> [persistent]": ""})
    assert "removes: slot 'tags'" in shop.write("--replace")
    shop.deploy()
    shop.edit({"memory {": "memory { tags: List<Int> [persistent]"})
    output = shop.write(code=1)
    assert "cannot drop 'tags'" in output
    assert "nothing to write" not in output


def test_a_second_run_changes_nothing_and_a_further_edit_loses_nothing(project):
    shop = project(SIMPLE)
    assert shop.write().startswith("nothing to write: no change needs a further migration\n")
    assert (shop.files, shop.main.read_text()) == ([], SIMPLE)
    shop.edit({"a: Int": "a: Int, d: Bool"})
    shop.write()
    shop.edit({"// Before": "// mine\n// Before"}, shop.files[0])
    assert shop.write().startswith("nothing to write")
    shop.edit({", b: Int?": ""})  # an unfinished file cannot have run, so it is written again
    assert "moved migrations/shop_001_convert_rows.cell to " in shop.write()
    assert "// mine" in shop.files[0].with_suffix(".cell.orig").read_text()
    shop.fill("old.b == 1")
    shop.edit({", c: Int?": ""})  # a finished one may have run
    assert shop.write().splitlines() == [
        "wrote migrations/shop_002_convert_rows.cell",
        "removes: field 'c' of 'Row' in slot 'rows'",
        "recorded the schema in main.schema.toml",
    ]
    assert shop.errors() == []
    shop.write("--replace")
    assert len(shop.files) == 1
    assert "old.b == 1" in shop.files[0].with_suffix(".cell.orig1").read_text()


def test_old_may_be_git_data_or_a_copy_beside_the_program(project, monkeypatch):
    shop = project(SIMPLE)
    monkeypatch.chdir(shop.main.parent)
    with shop.started() as call:
        call("put", {"a": 1, "b": 2})
    identity = ["-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in (["init", ".."], ["add", "."], [*identity, "commit", "-m", "first"]):
        subprocess.run(["git", *words], check=True, capture_output=True)
    shop.edit({", b: Int?": ""})
    assert shop.soma("migrate", "--check")[0] == 1
    shop.write(old=shop.root / "data")
    from_data = shop.files[0].read_text()
    shop.files[0].unlink()
    assert shop.soma("migrate", "--write")[0] == 0
    assert [file.read_text() for file in shop.files] == [from_data]
    assert shop.soma("migrate", "--require-rolling", "HEAD")[0] == 0
    assert "git switch --detach HEAD" in call_soma("migrate", "--rollback", "HEAD", "HEAD").err
    copy = shutil.copy(shop.main, "previous.cell")
    shop.edit({", c: Int?": ""})
    assert shop.write(old=copy).startswith("wrote ")
    assert shop.write(old=copy).startswith("nothing to write")


def test_a_slot_can_be_converted_although_its_type_fits(project):
    shop = project(SIMPLE)
    with shop.started() as call:
        call("put", {"a": 1})
    shop.write("--convert", "rows")
    shop.fill("{ ...old, a: old.a * 100 }")
    with shop.started() as call:
        assert json.loads(call("show"))["a"] == 100
    assert "'typo' is not a persistent slot" in shop.write("--convert", "typo", code=1)


def test_a_change_that_no_migration_settles_is_reported(project):
    shop = project(SIMPLE)
    shop.edit({"[persistent]": "[persistent, ttl(1d)]"})
    assert "expire_existing(1d)" in shop.write(code=1)
    assert shop.files == []


def test_lists_states_and_jobs_are_converted_and_may_change_later(project):
    shop = project("""
    cell type Coin { variants { Eur, Usd } }
    cell Shop {
        memory { sales: List<Int> [persistent] }
        state review { initial: open  open -> spam  open -> hidden }
        on fill() {
            sales.append(150)
            transition("r1", "spam")
            later _bill(150) [in 30d]
        }
        on _bill(cents: Int) { print(cents) }
        on show() { [sales.list, get_status("r1")] }
    }""")
    with shop.started() as call:
        call("fill")
    changes = {
        "List<Int>": "List<String>",
        "(150)": '("x")',
        "open -> spam": "",
        '"spam"': '"hidden"',
    }
    changes |= {'_bill("x")': "_bill(1, Eur)", "cents: Int": "cents: Int, coin: Coin"}
    shop.release(changes, "to_string(old)", "", "Coin.Usd")
    shop.edit({"CHOOSE": "hidden"}, shop.files[0])
    digests = shop.migrations()[0].digests
    shop.edit({"_bill": "_charge", "coin: Coin)": "coin: Coin, tip: Int = 0) [was _bill]"})
    shop.edit({"hidden": "gone", "initial: open": "initial: open\n gone [was hidden]\n"})
    assert shop.migrations()[0].digests == digests
    with shop.started() as call:
        assert call("show") == [["150"], "gone"]
    assert b"Usd" in (shop.root / "data" / "soma.db").read_bytes()
    shop.edit({"tip: Int = 0": "tip: Int", "(1, Eur)": "(1, Eur, 0)"})
    assert [error.code for error in shop.errors()] == ["E395"]
    shop.main.write_text("use migrations cell Shop { memory { sales: List<String> [persistent] } }")
    assert shop.migrations()[0].digests == digests


def test_an_interior_cell_and_a_removed_cell_get_their_own_files(project):
    shop = project("""
    cell Shop {
        interior { cell Till { memory { sums: Map<(Int, String), Int> [persistent] } } }
        on ping() { 1 }
    }
    cell Old { memory { notes: List<String> [persistent, encrypted] } }""")
    removed = "cell Old { memory { notes: List<String> [persistent, encrypted] } }"
    shop.edit({removed: "", "(Int, String), Int>": "(String, Int), Decimal>"})
    shop.write()
    shop.fill("[key[1], key[0]]")
    drop, rekey = (file.read_text() for file in shop.files)
    assert "migrate 1 of Old {\n    drop notes [encrypted]" in drop
    assert "migrate 1 of Shop.Till {\n    convert keys sums(key: List) -> (String, Int) {" in rekey
    assert len(shop.migrations()) == 2


DEFAULTED = """
cell type Tier { variants { Basic = "basic", Plus = "plus" } }
cell type Perk { tier: Tier }
cell type Row { a: Int, b: Int? }"""


@pytest.mark.parametrize(
    "field", ["Tier = Tier.Plus", "List<Tier> = [Tier.Plus]", "Perk = { tier: Tier.Plus }"]
)
@pytest.mark.parametrize(
    "change",
    [
        {", b: Int?": ""},
        {", b: Int?": "", "Plus": "Gold", '"plus"': '"plus" [was Plus]'},
        {"Plus": "Gold", '"plus"': '"plus" [was Plus]'},
        {"Tier": "Level", "type Level": "type Level [was Tier]"},
    ],
)
def test_a_default_with_a_variant_survives_snapshots_and_renames(project, field, change):
    shop = project(DEFAULTED + ROWS)
    with shop.started() as call:
        call("put", {"a": 1})
    shop.edit({"a: Int": f"a: Int, extra: {field}"})
    shop.deploy()
    with shop.started() as call:
        before = json.loads(call("show"))["extra"]
    shop.edit(change)
    shop.write()
    code, output = shop.soma("migrate", "--check", shop.root / "old" / "main.cell", shop.main)
    assert code == 0, output
    with shop.started() as call:
        assert json.loads(call("show"))["extra"] == before


def test_another_variant_as_the_default_still_breaks(project):
    shop = project(DEFAULTED.replace("a: Int", "a: Int, tier: Tier = Tier.Plus") + ROWS)
    shop.edit({", b: Int?": ""})
    shop.write()
    shop.edit({"= Tier.Plus": "= Tier.Basic"}, shop.files[0])
    code, output = shop.soma("migrate", "--check", shop.root / "old" / "main.cell", shop.main)
    assert (code, "has lost or changed the default" in output) == (1, True)


def test_a_missing_folder_of_migrations_has_a_way_out(project):
    shop = project("use migrations\n" + SIMPLE)
    code, output = shop.soma("check", shop.main)
    assert (code, "`mkdir migrations`" in output) == (1, True)
    (shop.main.parent / "migrations").mkdir()
    assert shop.soma("check", shop.main)[0] == 0
