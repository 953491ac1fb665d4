"""Runs `soma new --from`, `soma import` and `soma export` on a database, in the test's process."""

import json
from contextlib import closing

import apsw
import psycopg

from somac.cli import run_command
from tests.runtime.imports.import_service import Service


def connect(source):
    if source.startswith("postgres"):
        return psycopg.connect(source, autocommit=True)
    return closing(apsw.Connection(source))


def execute(source, script):
    with connect(source) as connection:
        connection.execute(script)


def create_project(source, folder, capsys):
    """Write a project, require that it has no diagnostics, and return its source."""
    assert run_command(["new", str(folder), "--from", source]) == 0, capsys.readouterr().err
    capsys.readouterr()
    run_command(["check", "--json", str(folder / "main.cell")])
    report, program = json.loads(capsys.readouterr().out), (folder / "main.cell").read_text()
    diagnostics = report["errors"] + report["warnings"]
    assert not diagnostics, [
        (x["message"], program.splitlines()[x["range"]["start"]["line"] - 1]) for x in diagnostics
    ]
    return program


def exported(folder):
    """Start a project on its data, and return the exported values of each slot."""
    service, slots = Service((folder / "main.cell").read_text(), data=folder / ".soma_data"), {}
    with service.app, service.export(folder / "all.jsonl", "jsonl").open() as lines:
        next(lines)  # the record of migrations
        for row in map(json.loads, lines):
            slots.setdefault(row["table"].removeprefix("Main."), []).append(row["value"])
    return slots
