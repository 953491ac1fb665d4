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
        later remind(1) [in 1d, AUDIENCE]
    }
    on remind(id: Int) JOB
    on _tell() { print("Please return {items[7]}") }
}
test "the borrower leaves" {
    members.set("ann", true)
    items.set(7, "the tent")
    as_user("ann")
    borrow()
    members.delete("ann")
    advance_clock(2d)
}"""


@pytest.mark.parametrize("audience", ["row loans[1]", "caller"])
@pytest.mark.parametrize(
    ("job", "misses"),
    [
        ("[outside] { _tell() }", True),
        ("[outside, bypass_policies] { _tell() }", False),
        ("[outside, bypass_policies] { 1 }  on remind_done(id: Int, n: Int) { _tell() }", True),
        ("{ later _tell() [caller] }", True),
    ],
)
def test_check_fails_exactly_if_the_job_misses_the_row(
    audience, job, misses, tmp_path, monkeypatch, capfd, request
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "club"\n')
    (tmp_path / "main.cell").write_text(PROGRAM.replace("JOB", job).replace("AUDIENCE", audience))
    assert run_command(["check", "main.cell"]) == int(misses)
    request.getfixturevalue("policy_faults_run")
    assert run_command(["test", "main.cell"]) == 0
    output = "".join(capfd.readouterr())
    assert ("return the tent" in output) != misses
    assert ("finds no row of 'items'" in output) == misses
