"""Inspect, import, restart and export give the source's values, or an error names the column."""

from random import Random

import pytest

from somac.cli import run_command
from somac.data.sql import field_types
from tests.runtime.imports.adopted_projects import connect, create_project, exported
from tests.runtime.imports.generated_tables import NAMES, create_table

pytestmark = pytest.mark.slow


def is_same(kind, written, read):
    if written is None or read is None or written == read:
        return written == read
    return written != kind.misfit != read and kind.is_same(written, read)


@pytest.mark.parametrize("system", ["sqlite", "postgres"])
@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=[pytest.mark.soak] if seed > 3 else []) for seed in range(40)]
)
def test_every_value_arrives(seed, system, request, tmp_path, capsys, monkeypatch):
    rng, keys, folder, is_postgres = Random(seed), [], tmp_path / "app", system == "postgres"
    source = request.getfixturevalue("database_url") if is_postgres else str(tmp_path / "old.db")
    with connect(source) as connection:
        names = rng.sample(NAMES.split(","), 5)
        tables = {name: create_table(rng, connection, name, keys, is_postgres) for name in names}
    if misses_values := seed % 4 == 3:
        monkeypatch.setattr(field_types, "SAMPLE_ROWS", 1)
    create_project(source, folder, capsys)
    code = run_command(["import", str(folder), source, "--timezone", "UTC"])
    out, err = capsys.readouterr()
    if code:
        columns = [
            x for own, _ in tables.values() for x in own if own[x].misfit or "bytea" in own[x]
        ]
        assert misses_values, out + err
        assert any(f": {x}: expected" in err or f"column '{x}'" in err for x in columns), err
        return
    slots = exported(folder)
    for name, (columns, rows) in tables.items():
        (line,) = (line for line in out.splitlines() if line.startswith(f"{name}: "))
        slot = line.partition("Main.")[2].partition(",")[0]
        stored = [[*row.values()][-len(columns) :] for row in slots.get(slot, [])]
        for row in rows:
            equal = [
                at for at, x in enumerate(stored) if all(map(is_same, columns.values(), row, x))
            ]
            assert equal, (row, stored)
            del stored[equal[0]]
        assert stored == []
