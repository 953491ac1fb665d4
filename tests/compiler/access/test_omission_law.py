"""A starter or an example that forgets one protective word is refused, or is no less safe.

It is refused if `check` or `access --check` fails, also after `soma fix`. It is no less safe if
each handler keeps its access rule, each slot stays durable, and no policy is wider.
"""

import shutil
from collections import Counter

import pytest

from somac.cli.source_commands.new import starters
from tests.compiler.access.omissions import KINDS, Outcome, Project, omissions
from tests.support.commands import call_soma
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

EXAMPLES = sorted(path.parent.name for path in (ROOT / "examples").glob("*/soma.toml"))
PARTS = {"examples/shop": 2, "examples/rentals": 8}
"""The number of cases that share the omissions of a large project, to stay within the timeout."""
IN_SOAK = ("examples/rentals",)


def parts():
    for name in (*starters(), *(f"examples/{name}" for name in EXAMPLES)):
        count = PARTS.get(name, 1)
        for first in range(count):
            label = f"{name}-{first}" if count > 1 else name
            marks = pytest.mark.soak if name in IN_SOAK else ()
            yield pytest.param(name, slice(first, None, count), id=label, marks=marks)


@pytest.fixture
def folder(name, tmp_path, monkeypatch):
    if name in starters():
        call_soma("new", tmp_path, "--template", name).check()
    else:
        shutil.copytree(ROOT / name, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("name", "part"), list(parts()))
def test_a_forgotten_word_is_refused_or_harmless(folder, part, kind, record_property):
    project = Project(folder)
    sources = {path: path.read_text() for path in folder.rglob("*.cell")}
    counts, accepted = Counter(), []
    for number, omission in enumerate(list(omissions(folder, kind))[part]):
        omission.path.write_text(omission.text)
        outcomes = [project.outcome(kind)]
        counts[outcomes[0].name] += 1
        # `soma fix` applies the edits of errors. The first of each kind shows what else it does.
        if project.has_edits or number == 0:
            call_soma("fix", project.main)
            outcomes.append(project.outcome(kind))
            counts[f"after fix: {outcomes[0].name} -> {outcomes[1].name}"] += 1
        if Outcome.ACCEPTED in outcomes:
            accepted.append(f"{omission.path.name}:{omission.line}")
        for path, text in sources.items():
            path.write_text(text)
    record_property("outcomes", dict(counts))
    assert accepted == []
