"""The compiler's work, counted in function calls, grows about as fast as the reference product."""

import cProfile
import runpy
from collections import Counter
from typing import NamedTuple
from unittest.mock import patch

import pytest

from somac.check import check
from somac.check.storage.query_costs import cost_verdicts
from somac.cli.data_commands import migrate_project
from somac.cli.data_commands.migrate_baseline import Version
from somac.cli.pipeline.compile_pipeline import read
from somac.data.schema_entries import entries_of
from somac.data.schema_file import SchemaFile, schema_path
from somac.frontend.base.gc_pause import gc_paused
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow
PACKAGES = (str(ROOT / "somac"), str(ROOT / "somart"))
MODULES = (0, 12)
TOTAL_SLACK = 1.2
"""How much faster than the program all work may grow. Generated modules have more queries."""
FUNCTION_SLACK = 1.7
"""The same for one function. A quadratic one exceeds it, because the program doubles."""
NEGLIGIBLE_CALLS = 5_000


class Work(NamedTuple):
    characters: int
    calls: dict[str, Counter]


def count_calls(work):
    """Return the result of `work`, and how often it has called each function of Soma."""
    profile = cProfile.Profile(subcalls=False, builtins=False)
    result = profile.runcall(work)
    calls = Counter()
    for entry in profile.getstats():
        if not isinstance(entry.code, str) and entry.code.co_filename.startswith(PACKAGES):
            calls[f"{entry.code.co_filename}: {entry.code.co_qualname}"] += entry.callcount
    return result, calls


@gc_paused()
def work_for(folder, modules):
    """Count what each step adds to the ones before it."""
    runpy.run_path(str(ROOT / "bench/grown/generator.py"))["grow"](folder, modules)
    main = str(folder / "main.cell")
    calls = {}
    unit, calls["load"] = count_calls(lambda: read(main))
    _, calls["check"] = count_calls(lambda: check(unit.program, unit.manifest))
    spec, calls["compile"] = count_calls(lambda: unit.spec)
    _, calls["cost verdicts"] = count_calls(lambda: cost_verdicts(unit.program))
    version = Version(unit, spec)
    schema_path(main).write_text(SchemaFile(entries_of(version.schema, version.history)).text())
    with patch.object(migrate_project, "read_unit", return_value=unit):
        code, calls["migrate --check"] = count_calls(
            lambda: migrate_project.check_project(main, "text", require_rolling=False)
        )
    assert code == 0
    return Work(sum(len(source.text) for source in unit.program.sources), calls)


def test_work_grows_with_the_program(tmp_path):
    small, large = (work_for(tmp_path / str(modules), modules) for modules in MODULES)
    growth = large.characters / small.characters
    assert growth > 2
    excesses = []
    for step, before in small.calls.items():
        after = large.calls[step]
        if after.total() > TOTAL_SLACK * growth * before.total():
            excesses.append(f"{step}: {before.total()} calls became {after.total()}")
        for function, calls in after.items():
            if calls > FUNCTION_SLACK * growth * before[function] + NEGLIGIBLE_CALLS:
                excesses.append(f"{step}: {before[function]} calls of {function} became {calls}")
    assert not excesses, f"the program has grown {growth:.1f} times:\n" + "\n".join(excesses)
