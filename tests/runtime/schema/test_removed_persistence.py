"""A slot with stored rows cannot become `ephemeral`."""

import pytest

from somac.cli import run_command


@pytest.mark.slow
@pytest.mark.parametrize("other", ["", "b: Map<String, Int> [persistent]"])
def test_stored_rows_prevent_the_start(tmp_path, monkeypatch, capsys, other):
    def run(properties, *command):
        memory = f"memory {{ a: Map<String, Int> {properties}  {other} }}"
        (tmp_path / "a.cell").write_text(f'cell A {{ {memory} on f() {{ a.set("k", 1) }} }}')
        return run_command(list(command)), "".join(capsys.readouterr())

    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    assert run("[persistent]", "run", "a.cell", "f")[0] == 0
    for command in (("run", "a.cell", "f"), ("migrate", ".soma_data", "a.cell")):
        code, output = run("[ephemeral]", *command)
        assert (code, "would no longer be stored" in output) == (1, True)
