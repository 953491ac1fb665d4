"""`soma fix` moves each released program and example to the latest edition, or names the lines."""

from __future__ import annotations

import random
import re
import shutil
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest
import trio

from somac.cli.commands import invoke
from somac.frontend.catalogue.builtins import Effect
from somac.frontend.editions import edition_of
from somac.load import load
from somac.resolve.code.effects import effects_of
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.base.editions import LATEST
from somart.core.errors import SomaError
from somart.core.executor.app import App
from tests.released.recordings import PROGRAMS, VERSIONS, succeeds
from tests.support.paths import TESTS
from tests.support.programs import compile_program
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow

EXAMPLES = sorted((TESTS / "programs").glob("*/*.cell"))
ARGUMENTS = {"String": ["1", "a", "t1"], "Int": [1, 2, 5], "Float": [0.5, 20.0], "Bool": [True]}
COMPARABLE = Effect.TRANSACTIONAL | Effect.REPEATABLE | Effect.PRINT | Effect.INDIRECT_CALL

OF_OLDER_EDITIONS = [one for one in PROGRAMS if one[0] in ("preview", "0.1.0", "0.2.0")]
IN_CI = [one for one in PROGRAMS if one[0] == "0.2.0" and one[1] < "09"]

NEEDS_DECISIONS = {
    *("appointments", "inventory", "jobqueue", "jobqueue-paper", "jobs", "kv", "orders"),
    *("preview/04", "preview/07", "preview/08", "preview/09", "preview/17", "preview/27"),
    *("preview/24", "0.1.0/02", "0.1.0/05", "0.1.0/06", "0.1.0/11", "0.1.0/16", "0.2.0/05"),
}
"""The programs that stay in an older edition. All others must reach the latest one."""

OTHER_RECORDING = {
    "preview/12": "`soma check` does not count notes as warnings with an edition",
    "preview/26": "`soma verify` prints one report with an edition",
    "0.1.0/01": "a client sends a number for a String",
    "0.1.0/15": "the dashboard needs a token",
    "0.2.0/10": "the script adds a `[hold]` without a `revert`, which edition 2028 rejects",
}
"""The recordings that show a change outside the program. Results and rows are still compared."""

REWORDED = {
    "preview/23": {
        '{"result": ""}\n302 application/json': "\n302 ",
        "require failed: on purpose: constraint violated": "on purpose",
    },
    "preview/28": {
        "require failed: memory invariant violated on 'stock' after set(\\\"tea\\\")": (
            "the request conflicts with the current data"
        )
    },
}
"""What edition 2028 sends instead of a part of a recording."""


def trace(main: Path, data: Path, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Return the results of seeded calls of a program's handlers, and then its stored rows."""
    program, rng = load(main).program, random.Random(1)
    effects = effects_of(program)
    bodies = [
        body
        for body in effects.resolution.bodies()
        if body.handler and body.is_entry and body.cell in program.live and not body.native
        if effects.summary(body) in COMPARABLE
        if all(param.type.name in ARGUMENTS for param in body.handler.params)
    ]
    spec = compile_program(program)
    found: list[object] = []
    sealed = {  # each write has a random nonce
        f"{cell.name}.{slot.name}"
        for owners in program.slots.values()
        for cell, slot in owners
        if any(one.name == "encrypted" for one in slot.properties)
    }

    async def run(app: App) -> None:
        for body in rng.choices(bodies, k=8 * len(bodies)):
            args = [rng.choice(ARGUMENTS[param.type.name]) for param in body.handler.params]
            try:
                found.append((body.name, args, await app.invoke(body.cell.name, body.name, args)))
            except SomaError as error:
                found.append((body.name, args, error.message))

    with monkeypatch.context() as frozen:
        frozen.setattr(time, "time", lambda: 1_800_000_000.0)
        frozen.setattr(time, "time_ns", lambda: 1_800_000_000 * 10**9)
        with App(spec, StandaloneEngine(data)) as app:
            trio.run(run, app)
    return [*map(repr, found), *(row for row in stored_rows(data) if row[0] not in sealed)]


def stored_rows(data: Path) -> list[tuple[object, ...]]:
    """Return the rows of slots, state machines and id counters."""
    if not (data / "soma.db").exists():
        return []
    with closing(sqlite3.connect(data / "soma.db")) as database:
        return [
            (name, *row)
            for name, table in sorted(database.execute("SELECT name, tbl FROM soma_tables"))
            if re.fullmatch(r"[\w.]+(#log|#next_id|#machine\.\w+)?", name)
            for row in database.execute(f'SELECT key, value, type FROM "{table}" ORDER BY key')
        ]


@pytest.fixture
def upgrades(tmp_path, capsys, monkeypatch):
    """Return a function that fixes a program, checks the outcome and says whether it upgraded."""

    def run(name: str, main: Path) -> bool:
        before = shutil.copytree(main.parent, tmp_path / "before") / main.name
        invoke(["fix", str(main), "--json"])
        said = capsys.readouterr().err
        assert (edition_of(main) != LATEST) == (name in NEEDS_DECISIONS), said
        if name in NEEDS_DECISIONS:
            assert re.search(r"--> \S+\.cell:\d+", said)
            return False
        old = trace(before, tmp_path / "old", monkeypatch), capsys.readouterr().out
        assert (trace(main, tmp_path / "new", monkeypatch), capsys.readouterr().out) == old
        return True

    return run


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.parent.name)
def test_an_example_keeps_its_results_and_rows(example, upgrades, tmp_path):
    main = shutil.copytree(example.parent, tmp_path / "project") / example.name
    status = invoke(["test", str(main)])
    if upgrades(example.parent.name, main):
        assert invoke(["test", str(main)]) == status


@pytest.mark.parametrize(("version", "program"), ci_keeps(OF_OLDER_EDITIONS, *IN_CI))
def test_a_released_program_keeps_its_recorded_output(
    version, program, upgrades, tmp_path, script_soma
):
    source, project = VERSIONS[version] / "programs" / program, tmp_path / "project"
    main, name = (
        project / (program if version == "preview" else "app.cell"),
        f"{version}/{program[:2]}",
    )
    project.mkdir()
    text = source.read_text("utf-8")
    main.write_text(text if version == "preview" else re.sub(r"(?m)^//\$ .*\n", "", text), "utf-8")
    if (source.parent / "lib").is_dir():
        shutil.copytree(source.parent / "lib", project / "lib")
    if source.with_suffix(".py").exists():
        shutil.copy(source.with_suffix(".py"), project / "beside.py")
    toml = source.with_suffix(".toml")
    settings = toml.read_text("utf-8") if toml.exists() else ""
    head = '[package]\nname = "app"\n' + ('edition = "2027"\n' if version == "0.2.0" else "")
    (project / "soma.toml").write_text(settings if "[package]" in settings else head + settings)
    if name in REWORDED:
        recording = source.with_suffix(".out").read_text("utf-8")
        for old, new in REWORDED[name].items():
            recording = recording.replace(old, new)
        main.with_suffix(".out").write_text(recording, "utf-8")
    if upgrades(name, main) and name not in OTHER_RECORDING:
        succeeds(
            script_soma, tmp_path, "env", f"UPGRADED={project}", source.parent / "run.sh", program
        )
