"""The comparison of the stored schema with the program that starts."""

import pytest

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.schema import survey
from somart.core.schema.check import SchemaMismatch
from tests.runtime.schema.schema_programs import changed, compiled, started

SHOP = """
cell type Size { variants { Small Large } }
cell type Item { title: String, price: Int, note: String?, size: Size }
cell Shop {
    memory {
        items: Map<String, Item> [persistent]
        spare: Map<String, Int> [persistent]
    }
    state review { fresh -> flagged  fresh -> sold }
    on add(title: String) {
        let id = next_id()
        items.set(id, Item { title: title, price: 5, size: Large })
        id
    }
    on flag(id: Int) { transition(id, "flagged") }
    on plan(id: Int) { later remind(id) [in 1h] }
    on remind(id: Int) { id }
}
cell Desk { memory { drafts: Map<String, Int> [persistent] } on ping() { 1 } }
"""
ADD = SHOP[SHOP.index("    on add") : SHOP.index("    on flag")]
MOVED = {ADD: "", "on ping() { 1 }": ADD}


def fill(folder, text=SHOP):
    with started(folder, text) as app:
        ids = [app.call("Shop", "add", [title]) for title in "abc"]
        app.call("Shop", "flag", [ids[1]])
        app.call("Shop", "plan", [1])


BREAKING = [
    ({"items": "goods"}, "slot 'items' of 'Shop' was removed (3 rows)", "[…, was items]"),
    ({"cell Shop": "cell Store"}, "cell 'Shop' was removed", "`cell Store [was Shop]`"),
    (
        {"title:": "name:"},
        "field 'title' of 'Item' was removed (3 rows)",
        "name: String [was title]",
    ),
    ({"price: Int": "price: String"}, "Int is String now (3 rows)", "convert items(old: OldItem)"),
    ({"note: String?": "note: String"}, "String? is String now (3 rows)", "migrate N"),
    ({"size: Size": "size: Size, stock: Int"}, "has no default (3 rows)", "`stock: Int = 0`"),
    ({"Large": "Big"}, "variant 'Large' of 'Size' was removed (3 rows)", "`Big [was Large]`"),
    ({"flagged": "reported"}, "state 'flagged' was removed (1 row)", "`reported [was flagged]`"),
    ({"state review": "state check"}, "'review' of 'Shop' was removed", "state check [was review]"),
    ({"{ fresh": "{ new -> fresh  fresh"}, "not in 'new' (2 rows)", "`initial: fresh`"),
    ({"remind": "notify"}, "would never run (1 row)", "`on notify(…) [was remind]`"),
    ({"remind(id: Int)": "remind(id: Int, by: Int)"}, "requires `by`", "make new ones optional"),
    ({"later remind(id) [in 1h]": "id"}, "no longer enqueues jobs (1 row)", "keep a `later`"),
    ({"Item> [persistent]": "Item> [ephemeral]"}, "no longer be stored (3 rows)", "`ephemeral`"),
    ({"Map<String, Item>": "List<Item>"}, "is List<Item> now (3 rows)", "another name"),
]


@pytest.mark.parametrize(("changes", "said", "remedy"), BREAKING)
def test_a_program_that_would_lose_or_misread_rows_does_not_start(tmp_path, changes, said, remedy):
    fill(tmp_path)
    with (
        pytest.raises(SchemaMismatch) as refused,
        started(tmp_path, changed(SHOP, changes)),
    ):
        pass
    (line,) = [line for line in str(refused.value).splitlines() if said in line][:1]
    assert remedy in line
    with started(tmp_path, SHOP) as app:
        assert app.warnings == []


@pytest.mark.parametrize(
    "changes",
    [
        {"spare": "extra"},
        {"fresh -> sold": ""},
        {"Small ": ""},
        {"note: String?": "note: Int?"},
        {"price: Int": "price: Float?"},
        {"size: Size": "size: Size, stock: Int = 1, tag: String?"},
        {"remind(id: Int)": "remind(id: Int, by: Int?)"},
    ],
)
def test_a_difference_that_affects_no_row_is_ignored(tmp_path, changes):
    fill(tmp_path)
    with started(tmp_path, changed(SHOP, changes)) as app:
        assert app.warnings == []


@pytest.mark.parametrize(
    ("old", "key", "new"),
    [("String, Note", "a", "String, Map"), ("String, Note", "007", "Int, Note")],
)
def test_rows_that_fit_a_new_type_only_as_they_are_stored_prevent_a_start(tmp_path, old, key, new):
    text = """cell type Note { title: String [was name] }
    cell A { memory { m: Map<TYPE> [persistent] } on put(k: Any) { m.set(k, { title: "x" }) } }"""
    with started(tmp_path, text.replace("TYPE", old)) as app:
        app.call("A", "put", [key])
    with pytest.raises(SchemaMismatch, match="1 row"), started(tmp_path, text.replace("TYPE", new)):
        pass


def test_the_suggested_drop_keeps_a_slot_encrypted(tmp_path):
    fill(tmp_path, changed(SHOP, {"Item> [persistent": "Item> [persistent, encrypted"}))
    text = "cell Desk { memory { drafts: Map<String, Int> [persistent] } }"
    advice = r"drop items \[encrypted\] }` in cell 'Shop'"
    with pytest.raises(SchemaMismatch, match=advice), started(tmp_path, text):
        pass


def test_the_suggested_lines_move_a_cell_into_an_interior(tmp_path):
    inner = 'cell B { memory { m: Map [persistent] } on add() { m.set(next_id(), "x") } }'
    with started(tmp_path, inner) as app:
        app.call("B", "add")
    text = f"cell A {{ interior {{ {inner} }} }}"
    for place, line in (("persistent", ", was B.m"), ("add()", " [was B.add]")):
        with pytest.raises(SchemaMismatch) as refused, started(tmp_path, text):
            pass
        assert line in str(refused.value)
        text = text.replace(place, place + line)
    with started(tmp_path, text) as app:
        assert app.warnings == []


def test_an_unchanged_program_reads_no_rows(tmp_path, monkeypatch):
    fill(tmp_path)
    widened = changed(SHOP, {"note: String?": "note: Int?"})
    with started(tmp_path, widened):
        pass
    monkeypatch.setattr(survey.Survey, "findings", None)
    with started(tmp_path, widened) as app:
        assert app.warnings == []


def test_data_without_a_schema_adopts_that_of_the_first_program(tmp_path):
    spec = compiled(SHOP)
    with spec.app_class(spec, StandaloneEngine(tmp_path)) as app:
        app.call("Shop", "add", ["a"])
    with started(tmp_path, SHOP):
        pass
    with pytest.raises(SchemaMismatch), started(tmp_path, SHOP.replace("items", "goods")):
        pass


def test_a_previous_version_can_be_rolled_back_to(tmp_path):
    fill(tmp_path)
    newer = changed(SHOP, {"size: Size": "size: Size, stock: Int = 1"})
    fill(tmp_path, newer)
    with started(tmp_path, SHOP) as app:
        (warning,) = app.warnings
        assert "field 'stock' of 'Item' was removed (3 rows)" in warning
    with started(tmp_path, newer) as app:
        assert app.warnings == []


def test_a_rollback_that_would_misread_rows_is_rejected(tmp_path):
    fill(tmp_path)
    fill(tmp_path, changed(SHOP, {"price: Int": "price: Any", "price: 5": 'price: "five"'}))
    with pytest.raises(SchemaMismatch, match="Any is Int now"), started(tmp_path, SHOP):
        pass


def test_a_moved_handler_continues_its_ids(tmp_path):
    fill(tmp_path)
    with started(tmp_path, changed(SHOP, MOVED)) as app:
        assert app.call("Desk", "add", ["d"]) == 4


@pytest.mark.parametrize(
    "store",
    [
        "for id in [next_id()] { rows.set(id, id) }",
        "match [next_id()] { [id] -> rows.set(id, id)  _ -> () }",
        "[next_id()] |> map(id => rows.set(id, id))",
        "rows.set(uuid(), next_id())",
    ],
)
def test_ids_are_followed_to_the_slot_that_stores_them(tmp_path, store):
    slot = "memory { rows: Map<String, Int> [persistent] } on all() { sort(rows.values) }"
    other, add = "memory { own: Map<String, Int> [persistent] }", f"on add() {{ {store} }}"
    with started(tmp_path, f"cell A {{ {slot} {add} }} cell B {{ {other} }}") as app:
        app.call("A", "add")
    with started(tmp_path, f"cell A {{ {slot} }} cell B {{ {other} {add} }}") as app:
        app.call("B", "add")
        assert app.call("A", "all") == [1, 2]


def test_a_rollback_may_draw_from_a_counter_that_the_later_version_does_not_list(tmp_path):
    """Release 0.9.0 listed the counter of every id that was in one record with a key."""
    old = """cell Refs { memory { seen: List<Int> } on fresh() -> Int { next_id() } }
    cell A {
        memory { rows: Map<(Int, Int), Int> }
        on add() { rows.set((next_id(), Refs.fresh()), 0)  rows.len }
    }"""
    for count, source in enumerate([old, old.replace("Refs.fresh()", "0"), old], 1):
        with started(tmp_path, source) as app:
            assert app.call("A", "add") == count


def test_a_renamed_cell_that_only_draws_ids_is_noticed(tmp_path):
    old = changed(SHOP, {ADD: ""}) + f"cell Api {{ {ADD} }}"
    with started(tmp_path, old) as app:
        app.call("Api", "add", ["a"])
    new = old.replace("Api", "Web")
    with pytest.raises(SchemaMismatch, match=r"cell Web \[was Api\]"), started(tmp_path, new):
        pass


def test_a_moved_handler_must_name_a_counter_that_the_cluster_hands_out(tmp_path):
    scaled = SHOP.replace("memory {", "scale { replicas: 1 } memory {")
    fill(tmp_path, scaled)
    moved = changed(scaled, MOVED)
    with pytest.raises(SchemaMismatch, match=r"was Shop\.add"), started(tmp_path, moved):
        pass
    declared = moved.replace("(title: String) {", "(title: String) [was Shop.add] {")
    with started(tmp_path, declared) as app:
        assert (app.warnings, app.call("Desk", "add", ["d"])) == ([], 4)


def test_jobs_without_parameter_names_must_keep_their_order(tmp_path):
    old = changed(
        SHOP, {"remind(id)": "remind(id, 7)", "remind(id: Int": "remind(id: Int, by: Int"}
    )
    swapped = old.replace("id: Int, by: Int", "by: Int, id: Int")
    fill(tmp_path, old)
    with started(tmp_path, swapped):
        pass
    with started(tmp_path, old) as app, app.transaction() as transaction:
        (outbox,) = app.outboxes.values()
        ((key, entry),) = transaction.scan(outbox)
        row = {name: value for name, value in entry.value.items() if name != "params"}
        transaction.write(outbox, key, type(entry)(row))
    with pytest.raises(SchemaMismatch, match="old order"), started(tmp_path, swapped):
        pass
