"""After any edit, a warm cache gives the diagnostics and the code of a compilation without one."""

import runpy
import shutil
from pathlib import Path
from random import Random

import pytest

from somac.manifest import load_manifest
from tests.compiler.edits.random_edits import KINDS, Editor
from tests.compiler.edits.warm_and_cold import assert_equal, cold, lowered_cells, warm
from tests.support.paths import ROOT
from tests.support.soak_cases import ci_keeps

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
EXAMPLES = sorted(manifest.parent.name for manifest in ROOT.glob("examples/*/soma.toml"))
PRODUCT = "product"


def write_project(name, modules=0):
    """Copy an example or generate the reference product, and return its main file."""
    folder = Path(f"{name}{modules}")
    if name == PRODUCT:
        runpy.run_path(str(ROOT / "bench/grown/generator.py"))["grow"](folder, modules)
    else:
        shutil.copytree(ROOT / "examples" / name, folder)
    return folder / load_manifest(folder / "soma.toml")[0].package.entry


def follow_edits(main, seed, kinds=KINDS):
    """Make an edit of each kind. Those that break the program are undone, and half the others."""
    rng = Random(seed)
    editor, before, valid_edits = Editor(main.parent, rng), warm(main), 0
    assert before.modules is not None, before.printed
    for kind in rng.sample(kinds, len(kinds)):
        if (edit := getattr(editor, kind)()) is None:
            continue
        file, text = edit
        original = file.read_text("utf-8")
        file.write_text(text, "utf-8")
        after = cold(main)
        assert_equal(warm(main), after, f"after an edit of kind {kind} in {file}")
        valid_edits += after.modules is not None
        if after.modules is None or rng.random() < 0.5:
            file.write_text(original, "utf-8")
            assert_equal(warm(main), before, f"after undoing an edit of kind {kind} in {file}")
        else:
            before = after
    return valid_edits


CASES = [(name, seed) for name in (*EXAMPLES, PRODUCT) for seed in range(4)]
IN_CI = [(name, 0) for name in ("appointments", "helpdesk", "orders", PRODUCT)]


@pytest.mark.parametrize(("name", "seed"), ci_keeps(CASES, *IN_CI))
def test_warm_equals_cold(name, seed):
    assert follow_edits(write_project(name), seed) >= 3


def handlers_lowered_after(main, file, old, new):
    path = main.parent / file
    text = path.read_text("utf-8")
    assert old in text
    path.write_text(text.replace(old, new, 1), "utf-8")
    with lowered_cells() as cells:
        assert warm(main).modules is not None
    return [f"{cell.name}.{handler.name}" for cell in cells for handler in cell.handlers]


def test_an_edit_lowers_as_many_handlers_in_a_large_product_as_in_a_small_one():
    edits = [
        ("erp/expenses.cell", "amount < 10000", "amount < 20000"),
        ("erp/expenses.cell", "|> take(100)", "|> drop(1)\n|> take(100)"),
        ("erp/expenses.cell", "    on claim", "    on added() { 1 }\n    on claim"),
        ("erp/expenses.cell", "day: Date,", "day: Date, receipt: String?,"),
    ]
    lowered = []
    for modules in (0, 38):
        main = write_project(PRODUCT, modules)
        warm(main)
        lowered.append([handlers_lowered_after(main, *edit) for edit in edits])
    small, large = lowered
    assert small == large
    assert all("Expenses.claim" in names for names in small)
    assert {name.partition(".")[0] for name in small[0]} == {"Expenses"}
