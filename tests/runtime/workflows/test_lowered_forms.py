"""Each form of workflow beside what it becomes. UPDATE_GOLDEN=1 rewrites the snapshots."""

import os
from pathlib import Path

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from tests.support.module_printer import cell_text

FORMS = sorted(Path(__file__).with_name("lowered").glob("*.cell"))


@pytest.mark.parametrize("path", FORMS, ids=lambda path: path.stem)
def test_a_workflow_is_lowered_as_its_snapshot_shows(path):
    program = load_text(path.read_text("utf-8")).program
    assert [x.message for x in check(program, Manifest()) if x.severity is Severity.ERROR] == []
    text = "\n\n".join(map(cell_text, program.cells)) + "\n"
    snapshot = path.with_suffix(".txt")
    if os.environ.get("UPDATE_GOLDEN"):
        snapshot.write_text(text, "utf-8")
    assert text == snapshot.read_text("utf-8")
