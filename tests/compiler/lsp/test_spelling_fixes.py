"""A quick fix replaces the misspelt name, whatever else its diagnostic quotes."""

import pytest

from somac.frontend.text_edits import apply_edits
from somac.lsp.code_actions import quick_fixes
from somac.lsp.documents import analyze_document

PROGRAM = """cell type User { name: String }
cell Shop {
    memory { users: Map<Int, User> [persistent] }
    state order { initial: placed  placed -> shipped }
    on greet(user: User, title: String) { [user.name, user, "{title}"] }
    on drop(id: Int) { users.delete(id) }
    on ship(id: String) { transition(id, "shipped") }
    on shout(text: String) { uppercase(text) }
}
"""


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("user.name", "user.naem"),
        ("{title}", "{titel}"),
        (".delete", ".delet"),
        ('"shipped"', '"shiped"'),
        ("uppercase", "upercase"),
        ("persistent", "persistant"),
        ("memory", "memroy"),
    ],
)
def test_the_fix_restores_the_program(tmp_path, right, wrong):
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    text = PROGRAM.replace(right, wrong)
    fixes = quick_fixes(analyze_document(str(tmp_path / "shop.cell"), text, {}))
    assert {apply_edits(text, fix.edits) for fix, _ in fixes} == {PROGRAM}
