"""A migration moves no entity to a state that waits for a job which the entity does not have."""

import pytest

from somac.cli import run_command

SHOP = """cell Shop {
    memory { receipts: Map<String, Int> [persistent] }
    state order { initial: new  new -> paying -> done  paying -> cancelled  STATES }
    on pay(id: String) { transition(id, "paying")  later charge(id) }
    on withdraw(id: String) { transition(id, "cancelled") }
    on charge(id: String) -> Int [outside, any_state] { 1 }
    on charge_done(id: String, receipt: Int) { receipts.set(id, receipt)  transition(id, "done") }
    on status(id: String) { get_status(id) }
    MORE
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("job", "timeout", "code"),
    [
        ("", "", 1),
        ("", "after 1d in paying { print(_id) }", 1),
        ("", "after 1d in paying { later charge(_id) }", 0),
        ("later charge(id) [in 1d]", "", 0),
    ],
)
def test_a_move_needs_a_job_or_a_timeout(tmp_path, monkeypatch, capsys, job, timeout, code):
    monkeypatch.chdir(tmp_path)
    buy = f'on buy(id: String) {{ transition(id, "review")  {job} }}'
    move = f"migrate 1 {{ convert state order {{ review -> paying }} }} {timeout}"
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    for name, states, more in (("old", "new -> review -> done", buy), ("new", "", move)):
        (tmp_path / f"{name}.cell").write_text(SHOP.replace("STATES", states).replace("MORE", more))
    assert run_command(["run", "old.cell", "buy", "a"]) == 0
    for command in ("migrate .soma_data new.cell", "run new.cell status a"):
        assert run_command(command.split()) == code
        assert ("would strand" in "".join(capsys.readouterr())) == bool(code)
    assert run_command(["run", "old.cell", "status", "a"]) == 1 - code
