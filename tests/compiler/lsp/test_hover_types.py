"""Hover shows the inferred type of variables and fields."""

import pytest

from somac.lsp.completion import complete_at
from somac.lsp.documents import Document, analyze_document
from somac.lsp.hover import hover

TEXT = """cell type User { name: String, bio: String? }
cell A {
    memory { users: Map<String, User> }
    rule "r" for (key, old -> new) in users, row in users where old != () { old != row }
    on f(id: String) {
        let found = users.get(id)
        require found != () else "missing"
        for other in users.values { print(other.bio, found) }
        users.values |> map(u => { name: u.name })
    }
}
"""


def test_the_variables_of_a_rule_are_completed():
    found = complete_at(Document("app.cell", TEXT), TEXT.index("old != row"))
    assert [one.word for one in found if one.kind == "variable"] == ["row", "new", "old", "key"]


@pytest.mark.parametrize(
    ("place", "shown"),
    [
        ("(k|ey, old", "key: String"),
        ("-> n|ew", "new: User?"),
        ("{ o|ld != row", "old: User"),
        (", r|ow in", "row: User"),
        ("let f|ound", "found: User?"),
        (", f|ound)", "found: User"),
        ("for o|ther", "other: User"),
        ("other.b|io", "bio: String?"),
        ("map(|u =>", "u: User"),
        ("users.get(i|d)", "id: String"),
        ("in users.val|ues", "values: List<User>"),
    ],
)
def test_hover_shows_the_type_at_that_point(place, shown, tmp_path):
    document = Document(str(tmp_path / "app.cell"), TEXT)
    document.take(analyze_document(document.path, TEXT, {}))
    offset = TEXT.index(place.replace("|", "")) + place.index("|")
    assert hover(document, offset) == f"```soma\n{shown}\n```"
