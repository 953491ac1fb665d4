"""`forget` returns an entity to its initial state, which no proof may overlook."""

import pytest

from somac.cli import run_command

PROGRAM = """cell A {
    memory { rows: Map<String, Int> [persistent] }
    state order { initial: open  open -> paid  open -> void  paid -> done }
    on pay(id: String) { transition(id, "paid") }
    on finish(id: String) { transition(id, "done") }
    on drop(id: String) { transition(id, "void") }
    on erase(id: String) { forget(id) }
    %s
}"""


def verify(tmp_path, capsys, source, properties=""):
    (tmp_path / "a.cell").write_text(source)
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "a"\n[verify]\n{properties}')
    run_command(["verify", str(tmp_path / "a.cell")])
    return "".join(capsys.readouterr())


@pytest.mark.parametrize(
    "properties", ['eventually = ["done", "void"]', '[verify.after.paid]\nnever = ["void"]']
)
def test_a_property_that_forget_can_break_is_not_proved(properties, tmp_path, capsys):
    assert "`forget` may return" in verify(tmp_path, capsys, PROGRAM % "", properties)
    own = PROGRAM % "on forget(id: String) { id }"
    assert "`forget` may return" not in verify(tmp_path, capsys, own, properties)


def test_the_explorer_finds_a_rule_that_forget_breaks(tmp_path, capsys):
    more = """on book(id: String) { transition(id, "void")  rows.set(id, 1) }
        rule "booked" !rows.has(_id) || get_status(_id) == "void" """
    output = verify(tmp_path, capsys, PROGRAM % more)
    assert "the rule is false" in output
    assert "a.cell erase a" in output
