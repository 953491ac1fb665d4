"""A job that runs after its user has left, and reads more than the row that it names."""

import pytest

from somac.cli import run_command

pytestmark = pytest.mark.slow

PROGRAM = """cell Club {
    memory {
        members: Map<String, Bool> [persistent, public]
        items: Map<Int, String> [persistent]
        loans: Map<Int, Int> [persistent]
    }
    policy "items" for title in items { members.has(caller.user) }
    policy "loans" for item in loans { members.has(caller.user) }
    on borrow() [POST "/loans", user] {
        loans.set(1, 7)
        later remind(1) [in 1d, row loans[1]]
    }
    on remind(id: Int) [OPTIONS] { print("Please return {items[loans[id] ?? 0]}") }
}
test "the borrower leaves" {
    members.set("ann", true)
    items.set(7, "the tent")
    as_user("ann")
    borrow()
    members.delete("ann")
    advance_clock(2d)
}"""


@pytest.mark.parametrize("options", ["outside", "outside, bypass_policies"])
def test_check_warns_exactly_if_the_job_misses_the_row(options, tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "club"\nedition = "2028"\n')
    (tmp_path / "main.cell").write_text(PROGRAM.replace("OPTIONS", options))
    assert run_command(["check", "main.cell"]) == run_command(["test", "main.cell"]) == 0
    output = "".join(capfd.readouterr())
    assert ("return the tent" in output) == ("bypass" in options)
    assert ("finds no row of 'items'" in output) == ("bypass" not in options)
