"""Hover shows the inferred type of variables and fields."""

import pytest

from somac.lsp.documents import Document, analyze_document
from somac.lsp.hover import hover

TEXT = """cell type User { name: String, bio: String? }
cell A {
    memory { users: Map<String, User> }
    on f(id: String) {
        let found = users.get(id)
        require found != () else missing
        for other in users.values { print(other.bio, found) }
        users.values |> map(u => { name: u.name })
    }
}
"""


@pytest.mark.parametrize(
    ("place", "shown"),
    [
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
