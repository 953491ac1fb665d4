"""A handler that takes precedence over a builtin does so in every phase."""

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest


def test_it_gets_its_request_and_named_arguments():
    source = """cell A {
        on approve(req: Request, id: Int, note: String = "") [POST "/", user] { [req.user, note] }
    }
    test "t" {
        as_user("ann")
        approve(1)
        approve(1, note: "fine")
    }"""
    unit = load_text(source, "a.cell")
    diagnostics = unit.diagnostics or check(unit.program, Manifest())
    assert [item.message for item in diagnostics if item.code.startswith("E")] == []
