"""`use ui` finds the library, which adds nothing to what a program must check."""

from somac.frontend.linking.import_paths import UI_LIBRARY
from tests.support.commands import call_soma

PROGRAM = """use ui
cell type Frame { own: Int }
cell Site { on home() [GET "/"] { Ui.link("Home", "/") } }
"""


def test_a_copy_in_the_project_replaces_the_library(tmp_path):
    main = tmp_path / "main.cell"
    main.write_text(PROGRAM)
    assert call_soma("run", main, "home").out == "<a href='/'>Home</a>\n"
    changed = UI_LIBRARY.read_text().replace(
        "<a href='{address}'>", "<a class='own' href='{address}'>"
    )
    (tmp_path / "ui.cell").write_text(changed)
    assert call_soma("run", main, "home").out == "<a class='own' href='/'>Home</a>\n"
    assert call_soma("check", "--strict", main).code == 0
