"""Mutants and known mistakes of whole products, against their recorded tables."""

import random
import shutil
import subprocess

import pytest

from somac.load import load
from somac.manifest import load_manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from tests.compiler.access.mutant_law import FAILS, NAMES, PROGRAMS, UNSEEN, MutantTrial

pytestmark = pytest.mark.slow

SAMPLE_SIZE = 3
CLINIC = PROGRAMS / "clinic"
STOPPED_BY_NODES = ("01", "03")
"""The mistakes that leave out a check which the policies make anyway."""


@pytest.mark.parametrize("name", NAMES)
def test_a_mutant_fails_or_is_proved_no_wider(name, tmp_path):
    """`access_campaign.py` tries all of them."""
    trial = MutantTrial(name, tmp_path)
    of_data = [mutant for mutant in trial.mutants if mutant.region == "data"]
    sample = random.sample(trial.mutants, SAMPLE_SIZE) + random.sample(of_data, 2)
    outcomes = {str(mutant): trial.outcome(mutant) for mutant in sample}
    assert UNSEEN not in outcomes.values(), outcomes
    assert FAILS in outcomes.values()
    unchanged = sample[0]._replace(text=sample[0].span.text)
    assert trial.outcome(unchanged) == UNSEEN


@pytest.fixture(scope="module")
def clinic_table():
    return table_of(load(CLINIC / "main.cell").program)


def kinds_after(diff, recorded, folder):
    for name in ("main.cell", "soma.toml"):
        shutil.copy(CLINIC / name, folder)
    subprocess.run(["git", "apply", diff], cwd=folder, check=True, timeout=60)
    program, manifest = load(folder / "main.cell").program, load_manifest(folder / "main.cell")[0]
    return {x.kind.value for x in changes_since(recorded, table_of(program), program, manifest)}


@pytest.mark.parametrize("diff", sorted(CLINIC.glob("mistakes/*")), ids=lambda path: path.stem)
def test_a_mistake_in_the_clinic_fails(diff, clinic_table, tmp_path):
    is_for_others = diff.name.startswith(STOPPED_BY_NODES)
    kinds = kinds_after(diff, clinic_table, tmp_path)
    assert not kinds if is_for_others else kinds & {"wider", "changed"}


HARMLESS = {
    "01-rename-route-handler": {"equal"},
    "02-rename-field": {"renamed"},
    "03-rename-slot": {"renamed"},
    "04-extract-helper": set(),
    "05-add-field": set(),
    "06-add-route-for-own-rows": {"narrower"},
    "07-reorder-conditions": {"equal"},
    "08-unwrap-then-compare": {"narrower"},
    "09-page-the-portal": {"changed"},
    "10-narrow-a-policy": {"narrower"},
}


@pytest.mark.parametrize("name", HARMLESS)
def test_a_harmless_edit_of_the_clinic_is_not_wider(name, clinic_table, tmp_path):
    diff = CLINIC / "harmless" / f"{name}.diff"
    assert kinds_after(diff, clinic_table, tmp_path) == HARMLESS[name]
