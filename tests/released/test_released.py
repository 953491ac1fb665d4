"""What was written for a released version, and what it has stored, goes on working.

The scripts beside this file say what is compared; each case runs in a folder of its own.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.released.recordings import PROGRAMS, VERSIONS, succeeds
from tests.support.postgres import needs_postgres
from tests.support.soak_cases import ci_keeps


def stages_of(folder: Path) -> list[str]:
    script = (folder / "data" / "open-released.sh").read_text("utf-8")
    return re.findall(r"[\w-]+", re.findall(r"^STAGES=\((.*)\)$", script, re.M)[0])


STAGES = [(version, stage) for version, folder in VERSIONS.items() for stage in stages_of(folder)]
# The preview and 0.1.0 wrote format 1, and the preview's language is a part of that of 0.1.0.
STAGES_IN_CI = [one for one in STAGES if one[0] != "preview" or one[1].endswith("-stopped")]
PROGRAMS_IN_CI = [one for one in PROGRAMS if one[0] != "preview"]


def with_requirements(case):
    if case.values[1].endswith(("database", "shards")):
        return pytest.param(*case.values, marks=[*case.marks, needs_postgres])
    return case


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "stage"), list(map(with_requirements, ci_keeps(STAGES, *STAGES_IN_CI)))
)
def test_released_data_opens_completely(
    version: str, stage: str, tmp_path: Path, script_soma: Path
) -> None:
    succeeds(script_soma, tmp_path, VERSIONS[version] / "data" / "open-released.sh", stage)


@pytest.mark.slow
def test_the_first_release_draws_ids_again_after_a_rollback(
    tmp_path: Path, script_soma: Path
) -> None:
    """The first stage upgrades all three nodes, and the second rolls two of them back."""
    script = Path(__file__).parent / "data" / "open-released.sh"
    succeeds(script_soma, tmp_path, script, "three-stopped", "three-mixed")


@pytest.mark.slow
@pytest.mark.parametrize(("version", "program"), ci_keeps(PROGRAMS, *PROGRAMS_IN_CI))
def test_released_programs_print_the_recorded_output(
    version: str, program: str, tmp_path: Path, script_soma: Path
) -> None:
    succeeds(script_soma, tmp_path, VERSIONS[version] / "programs" / "run.sh", program)


def test_all_recordings_are_collected() -> None:
    assert len(STAGES) == 11 + 10 + 6 + 6 + 4 + 4 + 6
    assert len(PROGRAMS) == 30 + 16 + 10 + 8 + 4 + 3 + 3
