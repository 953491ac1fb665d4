"""The embedded engine does not shard strong memory, and the tools say so without failing."""

import pytest

from somac.cli import run_command


@pytest.mark.parametrize("command", ["check", "verify --full"])
@pytest.mark.parametrize(
    ("consistency", "told"),
    [("consistency: strong", True), ("", True), ("consistency: eventual", False)],
)
def test_a_strong_shard_is_reported_to_need_postgresql(
    tmp_path, capsys, command, consistency, told
):
    file = tmp_path / "app.cell"
    memory = "memory { rows: Map<String, Int> [persistent] }"
    file.write_text(f"cell A {{ {memory} scale {{ replicas: 3 shard: rows {consistency} }} }}")
    assert run_command([*command.split(), str(file)]) == 0
    output = " ".join("".join(capsys.readouterr()).split())
    assert ("every node stores all strong memory" in output) == told
