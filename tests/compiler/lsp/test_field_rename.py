"""Renaming a field changes exactly its uses, in all files, and keeps stored data."""

import re
from pathlib import Path

import pytest

from somac.frontend.text_edits import Edit, apply_edits
from somac.lsp.code_actions import occurrence_at, rename_everywhere
from somac.lsp.completion import complete_at
from somac.lsp.documents import Document, analyze_document
from somac.lsp.symbol_index import CannotRename

# `@` is the field, and «…» is text that the rename adds.
TYPES = """cell type Draft { @: String [min_length(1)«, was title»], rank: Int = 0 }
cell type Ticket { ...Draft, id: Int }
cell type Brief { @: String }
cell type Book { title: String }
"""
MAIN = """use "types"
const BLANK = { @: "x", id: 3, rank: 0 }
cell Desk {
    const LIMIT = 3
    memory { tickets: Map<Int, Ticket> [persistent, unique(lowercase(@))] }
    rule "named" for row in tickets { row.@ != "" }
    on made(title: String) { { id: 1, «subject: »title, rank: 0 } }
    on add(title: String, book: Book, change: Patch<Draft>) {
        tickets.set(1, made(book.title))
        tickets.set(3, BLANK)
        let first = Ticket { id: 2, @: title }
        let second = Ticket { ...first, «subject: »title }
        tickets.set(2, { ...second, @: "{first.@}!", ...change })
        print(tickets[1]?.@, change.@, first["@"], { title: first.@ })
        tickets.values |> filter(t => t.@ != "title") |> sort_by("@")
    }
    on parts(ticket: Ticket) {
        let { «subject: »title } = ticket
        match ticket { { @: "x" } -> title  _ -> "" }
    }
    on _page(form: Form<Draft>) { [form.fields.@.text, form.value?.@, new_form(Draft, { @: "x" })] }
    on brief(id: Int) -> Brief [GET "/{id}"] { tickets[id] ?? fail(404, "no") }
}
"""


def before(text):
    return re.sub("«.*?»", "", text).replace("@", "title")


def renamed(folder, files, start="main", new="subject"):
    (folder / "soma.toml").write_text('[package]\nname = "a"\n')
    for name, text in files.items():
        (folder / f"{name}.cell").write_text(before(text))
    path, offset = str(folder / f"{start}.cell"), len(before(files[start].partition("@")[0]))
    found = occurrence_at(analyze_document(path, before(files[start]), {}), path, offset)
    edits = {name: [] for name in files}
    for one, text in rename_everywhere(*found, new, {}):
        edits[Path(one.source.path).stem].append(Edit(one.start, one.end, text))
    return {name: apply_edits(before(text), edits[name]) for name, text in files.items()}


@pytest.mark.parametrize("start", ["main", "types"])
def test_every_use_changes_and_a_stored_field_keeps_its_name(tmp_path, start):
    files = {"main": MAIN, "types": TYPES}
    for name, text in renamed(tmp_path, files, start).items():
        assert text == re.sub("[«»]", "", files[name]).replace("@", "subject")


@pytest.mark.parametrize(
    ("code", "new", "reason"),
    [
        ("", "id", "already has a field"),
        ('memory { m: Map<String, Map> } on f(t: T) { m.set("a", t) }', "x", "without its type"),
        ("on f(t: T) { g(t) } on g(m: Map) { m.title }", "x", "untyped value"),
        ('on f() -> T { K } const K = L const L = { title: "", id: 1 }', "x", "would break"),
    ],
)
def test_an_unsafe_rename_is_rejected(tmp_path, code, new, reason):
    text = f"cell type T {{ @: String, id: Int }}\ncell A {{ {code} }}"
    with pytest.raises(CannotRename, match=reason):
        renamed(tmp_path, {"main": text}, new=new)


def test_a_migration_keeps_its_digest(tmp_path):
    text = """cell type T { @: String = "" }
cell type Row { inner: T }
cell A {
    memory { rows: Map<String, Row> [persistent] }
    migrate 1 { convert rows(old: String) { { inner: { @: old } } } }
}"""
    found = renamed(tmp_path, {"main": text})["main"]
    assert 'subject: String = "" [was title]' in found
    assert re.search(r'migrate 1 \[same\("\w+", "\w+"\)\] .* subject: old', found)


def test_a_qualified_slot_completes_to_its_operations(tmp_path):
    text = "cell A { memory { tags: Map<Int, Int> } }\n"
    document = Document(str(tmp_path / "main.cell"), text + "cell B { on f(tags: Int) { A.tags.")
    document.take(analyze_document(document.path, text, {}))
    assert "delete" in [item.word for item in complete_at(document, len(document.text))]


def test_a_cell_completes_to_its_handlers_slots_and_constants(tmp_path):
    (tmp_path / "types.cell").write_text(before(TYPES))
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    document = Document(str(tmp_path / "main.cell"), before(MAIN) + "cell B { on f() { Desk.")
    document.take(analyze_document(document.path, before(MAIN), {}))
    words = [one.word for one in complete_at(document, len(document.text))]
    assert words == ["made", "add", "parts", "_page", "brief", "tickets", "LIMIT"]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("form.", "value fields errors code"),
        ("form.fields.", "title rank"),
        (
            "form.fields.rank.",
            "name text texts checked error code limit minimum maximum step notation currency zone"
            " help group accept files label kind required optional multiple secret choices parts",
        ),
    ],
)
def test_a_form_completes_to_its_fields(tmp_path, path, expected):
    (tmp_path / "types.cell").write_text(before(TYPES))
    typed = f"cell B {{ on f(form: Form<Draft>) {{ {path}"
    document = Document(str(tmp_path / "main.cell"), before(MAIN) + typed)
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    document.take(analyze_document(document.path, before(MAIN), {}))
    assert [each.word for each in complete_at(document, len(document.text))] == expected.split()


def test_the_key_of_a_join_is_renamed_in_both_records(tmp_path):
    main = """cell type Left { @: String }
cell type Right { @: String, rank: Int }
cell Desk { on pairs(a: List<Left>, b: List<Right>) { len(inner_join(a, b, "@")) } }
"""
    path, text = str(tmp_path / "main.cell"), before(main)
    analysis, at = occurrence_at(analyze_document(path, text, {}), path, text.index("title"))
    starts = sorted(mention.start for mention in analysis.symbol_index.mentions[at.symbol])
    assert starts == [match.start() for match in re.finditer("title", text)]
