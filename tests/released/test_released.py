"""What was written for a released version, and what it has stored, goes on working.

The scripts beside this file say what is compared; each case runs in a folder of its own.
"""

import sys
from pathlib import Path

import pytest

from tests.released.recordings import HERE, PROGRAMS, VERSIONS, succeeds
from tests.support.postgres import needs_postgres
from tests.support.soak_cases import ci_keeps

FIRST_STAGES = "rebuild one-stopped one-killed one-backup three-stopped three-killed three-backup"
STARTER_STAGES = "killed cluster database backup-to-database recovery export"
STAGES_BY_VERSION = {
    "preview": FIRST_STAGES,
    "0.1.0": FIRST_STAGES,
    "0.2.0": "one three database shards backup-to-directory backup-to-database",
    "0.3.0": "stopped killed three database backup-to-directory backup-to-database",
    "0.4.0": "stopped killed database backup-to-directory",
    "0.5.0": "killed cluster database backup-to-database",
    "0.6.0": "killed cluster database backup-to-database export schema-file",
    "0.7.0": STARTER_STAGES,
    "0.8.0": f"{STARTER_STAGES} access-file",
    "0.9.0": f"{STARTER_STAGES} access-file",
}
STAGES = [(version, stage) for version in VERSIONS for stage in STAGES_BY_VERSION[version].split()]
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
    folder = VERSIONS[version] / "data"
    if (folder / "released.py").exists():
        succeeds(script_soma, tmp_path, sys.executable, "-B", folder / "released.py", stage)
    else:
        succeeds(script_soma, tmp_path, folder / "open-released.sh", stage)


@pytest.mark.slow
@pytest.mark.parametrize(("version", "program"), ci_keeps(PROGRAMS, *PROGRAMS_IN_CI))
def test_released_programs_print_the_recorded_output(
    version: str, program: str, tmp_path: Path, script_soma: Path
) -> None:
    folder = VERSIONS[version] / "programs"
    if version == "preview":
        succeeds(script_soma, tmp_path, folder / "run.sh", program)
    else:
        succeeds(script_soma, tmp_path, HERE / "run-programs.sh", folder, program)


def test_all_recordings_are_collected() -> None:
    assert len(PROGRAMS) == 30 + 16 + 10 + 8 + 4 + 3 + 3 + 2
