"""A form's post is allowed only where its route is, and stores the same. Pages hide what is hidden.

`pytest -s` prints what each trial has covered.
"""

import shutil
import sys
from contextlib import ExitStack
from copy import copy

import pytest
import trio

from somac.cli import run_command
from somac.formatter import format_text
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.pages import buttons, lookups, rows, targets, tenant_scope, ways
from somac.pages.syntax import annotations_of
from somac.typecheck.rules import calls
from somart.core.http.auth import passwords
from tests.runtime.pages.law import worlds
from tests.runtime.pages.law.generator import generate
from tests.runtime.pages.law.sights import Violation
from tests.runtime.pages.law.trial import Project, Trial
from tests.runtime.validation.wire_programs import diagnostics
from tests.support.paths import ROOT
from tests.support.soak_cases import soak_count

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

STEPS = 25
MOST_ROUNDS = 10
IN_MEMORY = (None, None)


@pytest.fixture(autouse=True)
def _cheap_and_repeatable_hashes(monkeypatch):
    monkeypatch.setattr(passwords, "COST", 2)
    monkeypatch.setattr("somart.core.std.web.authentication._salt", lambda: "c2FsdA==")


@pytest.fixture
def _own_python_modules(monkeypatch):
    """The starter and the shop each have a module `passwords`, and Python keeps only the first."""
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.delitem(sys.modules, "passwords", raising=False)
    yield
    sys.modules.pop("passwords", None)


def post_every_button(trial, least_rounds):
    """Start afresh several times, since buttons also delete what others need."""
    for number in range(least_rounds + MOST_ROUNDS):
        if number >= least_rounds and not trial.unposted:
            break
        trio.run(trial.run, IN_MEMORY, STEPS)
    report(trial)
    assert not trial.unposted, [*map(str, trial.unposted)]


def report(trial):
    counts = {"buttons": len(trial.accepted), "accepted": trial.accepted.total(), **trial.counts}
    print(", ".join(f"{name}: {count}" for name, count in sorted(counts.items())))


def generated_project(folder, seed):
    source, world = generate(seed)
    folder.mkdir(exist_ok=True)
    (folder / "main.cell").write_text(format_text(source).text)
    return Project(folder / "main.cell", world)


@pytest.mark.usefixtures("_own_python_modules")
@pytest.mark.parametrize("rounds", [2, soak_count(30)])
def test_the_starter(tmp_path, monkeypatch, rounds):
    monkeypatch.chdir(tmp_path)
    assert run_command(["new", "starter", "-t", "product"]) == 0
    project = Project(tmp_path / "starter/main.cell", worlds.STARTER)
    assert project.buttons
    post_every_button(Trial(project, rounds), rounds)


@pytest.mark.usefixtures("_own_python_modules")
@pytest.mark.parametrize("rounds", [2, soak_count(30)])
def test_the_shop(tmp_path, monkeypatch, rounds):
    monkeypatch.setenv("PAY_KEY", "only-for-the-law")
    shutil.copytree(ROOT / "examples/shop", tmp_path / "shop")
    # The law's buyers have sessions instead of secrets, and must keep their role.
    accounts = tmp_path / "shop/lib/accounts.cell"
    accounts.write_text(accounts.read_text().replace("else { [] }", "else { caller.roles }"))
    project = Project(tmp_path / "shop/main.cell", worlds.SHOP)
    assert project.buttons
    post_every_button(Trial(project, rounds), rounds)


@pytest.mark.parametrize("count", [3, soak_count(40)])
def test_generated_programs_across_a_restart(tmp_path, count):
    for seed in range(count):
        print(f"seed {seed}", end=": ")
        source, _ = generate(seed)
        formatted = format_text(source).text
        assert parse(Source("", formatted)).module == parse(Source("", source)).module
        assert format_text(formatted).text == formatted
        assert diagnostics(formatted) == []

        folder = tmp_path / str(seed)
        trial = Trial(generated_project(folder, seed), seed)
        trio.run(trial.run, (folder / "forms", folder / "routes"), STEPS // 2, 2)
        post_every_button(trial, least_rounds=0)


@pytest.mark.parametrize("count", [2, soak_count(8)])
def test_generated_programs_on_postgres(tmp_path, postgres_server, count):
    for seed in range(100, 100 + count):
        print(f"seed {seed}", end=": ")
        trial = Trial(generated_project(tmp_path / str(seed), seed), seed)
        with ExitStack() as stack:
            urls = [stack.enter_context(postgres_server.database()) for _ in range(2)]
            trio.run(trial.run, urls, STEPS)
        assert trial.accepted.total() > 0
        report(trial)


def copied_limits(button):
    return annotations_of(button._target.handler, "rate_limit")


def label_of_any_row(source, key, otherwise, row_with=rows.RowSource.row_with):
    if key == [lookups._KEY]:
        source = copy(source)
        source._tests = []
    return row_with(source, key, otherwise)


PLANTED_BUGS = {
    "guards are not copied": (ways, "_GUARDS", ("user",), "the route refuses"),
    "no tenant scope": (tenant_scope, "_scoped_handlers", lambda *_: {}, "hidden texts"),
    "no opening checks": (targets.Target, "opening", lambda *_, **__: None, "filled"),
    "arguments are not validated": (calls, "_has_constrained_fields", lambda *_: False, "refuses"),
    "limits are not shared": (buttons.LoweredButton, "_target_limits", copied_limits, "429"),
    "a label ignores `where`": (rows.RowSource, "row_with", label_of_any_row, "hidden texts"),
}
FIRST_SEEDS = {"guards are not copied": 3}
"""Where a search starts, if the earlier programs would only cost time."""


@pytest.mark.parametrize("bug", PLANTED_BUGS)
def test_the_law_finds_a_planted_bug(tmp_path, monkeypatch, bug):
    *patch, message = PLANTED_BUGS[bug]
    monkeypatch.setattr(*patch)

    def search():
        for seed in range(FIRST_SEEDS.get(bug, 1), 9):
            post_every_button(Trial(generated_project(tmp_path / str(seed), seed), seed), 4)

    with pytest.raises(Violation, match=message):
        search()
