"""An endpoint means the same in the main file and in an imported one."""

import pytest

from somac.check import check
from somac.codegen.descriptions.api_comments import api_comments
from somac.docgen.program_page import program_page
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from tests.support.faces import with_faces

PROFILES = """cell type Profile { name: String }
cell type User { ...Profile, hash: String }
cell Users {
    on _load() -> User { { name: "ann", hash: "x1" } }
    /// Shows the profile.
    on show() -> Profile [%s] { _load() }
}"""
NOTES = """cell Notes { on owner(req: Request) [%s] { lowercase(req.user) } }
test "owner" {
    as_user("Ann")
    assert Notes.owner() == "ann"
}"""


@pytest.fixture
def imported(tmp_path):
    def load(source):
        (tmp_path / "part.cell").write_text(source)
        return load_text('use "part.cell"', str(tmp_path / "app.cell")).program

    return load


def errors(program):
    return [d.message for d in check(program, Manifest()) if d.severity is Severity.ERROR]


@pytest.mark.parametrize("annotation", ['GET "/profile"', "public", "user", "role(admin)"])
def test_it_may_return_a_wider_record_and_is_documented(annotation, imported):
    program = imported(with_faces(PROFILES % annotation))
    assert errors(program) == []
    assert api_comments(program)["Users.show"] == "Shows the profile."
    assert "Shows the profile" in program_page(program, "app").markdown


@pytest.mark.parametrize("annotation", ['GET "/owner"', "public"])
def test_its_user_is_optional_although_a_test_calls_it(annotation, imported):
    in_main = errors(load_text(NOTES % annotation).program)
    assert errors(imported(NOTES % annotation)) == in_main != []


def test_an_unpublished_handler_remains_a_helper(imported):
    program = imported(PROFILES % "scan")
    assert errors(program)
    assert "Users.show" not in api_comments(program)
