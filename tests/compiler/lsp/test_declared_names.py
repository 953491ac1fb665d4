"""Renaming, completion and the outline see declarations as written, not as they are expanded."""

import pytest

from somac.frontend.text_edits import Edit, apply_edits
from somac.lsp.code_actions import quick_fixes, rename
from somac.lsp.completion import complete_at
from somac.lsp.documents import Document, analyze_document
from somac.lsp.field_uses import FieldUses
from somac.lsp.hover import hover
from somac.lsp.outline import outline

TEXT = """cell type Status { variants { Open = "o", Done } }
cell type Door { variants { Open, Shut } }
cell type Draft { title: String [max_length(9)], status: Status = Status.Open }
cell type Ticket { ...Draft, id: Int }
cell type Page<T> { items: List<T> }
cell Desk {
    on shown(ticket: Ticket) { match ticket.status { Status.Open -> 1  Done -> 2 } }
    on edit(page: Page<Ticket>, change: Patch<Draft>) {
        let f: Draft = from_json("", Draft?) ?? fail(404, "no")
        let { title, status: now } = Draft { ...f }
        print(title, now, Door.Open, take(1, [2]))
        page.items |> map(Desk.shown)
    }
}
"""


@pytest.fixture
def document(tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    opened = Document(str(tmp_path / "main.cell"), TEXT)
    opened.take(analyze_document(opened.path, TEXT, {}))
    return opened


def renamed(document, place):
    index = document.exact.symbol_index
    changes = rename(index, index.at(document.path, TEXT.rindex(place)).symbol, "New")
    return apply_edits(TEXT, (Edit(one.start, one.end, text) for one, text in changes))


@pytest.mark.parametrize("name", ["Status", "Draft", "Ticket", "Page", "Done", "shown", "now"])
def test_rename_changes_every_use(document, name):
    assert renamed(document, name) == TEXT.replace(name, "New")


def test_rename_keeps_fields_and_the_variants_of_other_types(document):
    assert "{ title: New, status" in renamed(document, "title")
    assert renamed(document, "Open") == TEXT.replace("Open,", "New,")


@pytest.mark.parametrize(
    ("before", "offered", "absent"),
    [
        ("now, Door.", "Shut", "Done"),
        ("map(Desk.", "shown", "title"),
        ("String [", "max_length", "persistent"),
        ("change: ", "Patch", "PatchOfDraft"),
        ("print(", "title", "status"),
        ("        page.", "items", "title"),
    ],
)
def test_completion(document, before, offered, absent):
    words = {one.word for one in complete_at(document, TEXT.index(before) + len(before))}
    assert words & {offered, absent} == {offered}


def test_outline_hover_and_quick_fix(document):
    names = [one.name for one in outline(document.exact.program)]
    assert names == ["Status", "Door", "Draft", "Ticket", "Page", "Desk"]
    assert "cell type Page<T> { items" in hover(document, TEXT.rindex("Page"))
    assert "title: String" in hover(document, TEXT.index("title, status"))
    assert [fix.edits[0].text for fix, _ in quick_fixes(document.exact)] == ["[2]"]


def test_settings_are_symbols(tmp_path):
    text = 'setting FEE: Int = 1\ncell A { on f() { print(FEE, "{FEE}") } }\ntest "t" { FEE = 2 }'
    opened, use = Document(str(tmp_path / "main.cell"), text), text.index("FEE,")
    opened.take(analyze_document(opened.path, text, {}))
    index = opened.exact.symbol_index
    assert len(rename(index, index.at(opened.path, use).symbol, "RATE")) == 4
    assert "setting FEE: Int = 1" in hover(opened, use)
    assert "FEE" in [one.word for one in complete_at(opened, use)]
    assert outline(opened.exact.program)[0].name == "FEE"


def test_a_tenant_is_renamed_and_outlined_as_it_is_written(document):
    text = """cell type Note { team: Int }
    cell Desk {
        memory { orgs: Map<Int, Int>, notes: Map<Int, Note> [tenant(team)] }
        tenant key in orgs { caller.claims.id == key }
    }"""
    document = Document(document.path, text)
    document.take(analyze_document(document.path, text, {}))
    index, program = document.exact.symbol_index, document.exact.program
    for name in ("orgs", "key", "notes"):
        changes = rename(index, index.at(document.path, text.index(name)).symbol, "new")
        edits = (Edit(use.start, use.end, new) for use, new in changes)
        assert apply_edits(text, edits) == text.replace(name, "new")
    assert FieldUses(program, "team").owners_at(document.path, text.rindex("team"))
    members = outline(program)[1].below
    assert [entry.name for entry in members] == ["orgs", "notes", "tenant orgs"]
