"""Model results are cached, and recomputed when a rule or a property changes."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

import somac
import somart
from somac.load import load_text
from somac.verify.model_checker import precomputed_models, verify
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.model_checker.results.json_report import json_report
from somart.core.protocols.capabilities import delivers
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.commands import SOMA
from tests.support.paths import ROOT

TOML = '[verify]\neventually = ["b"]\n[verify.after.b]\neventually = ["c"]\nnever = ["a"]\n'


def cell(name: str, arrows: str = "a -> b b -> c a -> c") -> str:
    scale = "scale { replicas: 3 consistency: eventual }"
    return f"cell {name} {{ state {name.lower()} {{ {arrows} }} {scale} }}"


def report(text: str, memory: ModelCache) -> str:
    program = load_text(text).program
    assert program is not None
    return json_report(verify([program], manifest_of(TOML), delivers, memory))


@pytest.mark.slow
def test_a_cached_result_is_identical() -> None:
    first = ModelCache(more=precomputed_models.precomputed_results)
    text = report(cell("A"), first)
    assert first.changed
    again = ModelCache(json.loads(json.dumps(first.results)))
    assert report(cell("A"), again) == text
    assert not again.changed
    assert report(cell("A", "a -> b b -> c"), again) != text
    assert again.changed


@pytest.mark.slow
def test_cells_of_one_shape_are_explored_once(monkeypatch: pytest.MonkeyPatch) -> None:
    explored = []
    recall = ModelCache.recall

    def counted(memory: ModelCache, question: list[object], answer: object) -> object:
        before, memory.changed = memory.changed, False
        found = recall(memory, question, answer)
        explored.extend(question[:1] if memory.changed else ())
        memory.changed = memory.changed or before
        return found

    monkeypatch.setattr(ModelCache, "recall", counted)
    report(cell("A"), ModelCache())
    one = len(explored)
    report("\n".join(cell(f"C{number}") for number in range(20)), ModelCache())
    assert len(explored) == 2 * one


@pytest.mark.slow
def test_shipped_results_match_the_rules() -> None:
    """A failure means that a cluster rule or its model changed: rerun with UPDATE_GOLDEN=1."""
    text = precomputed_models.recompute_results()
    if os.environ.get("UPDATE_GOLDEN"):
        precomputed_models.FILE.write_text(text, "utf-8")
    assert precomputed_models.FILE.read_text("utf-8") == text
    assert (
        len(precomputed_models.precomputed_results()) == 6 + 3 + 3 * 4
    )  # cluster, convergence, replicas


def test_shipped_results_are_ignored_after_a_rule_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(precomputed_models, "digest", lambda: "other rules")
    assert precomputed_models.precomputed_results() == {}


@pytest.mark.slow
def test_a_broken_runtime_rule_is_detected(tmp_path: Path) -> None:
    """The cache and the program are unchanged; only the runtime differs."""
    (tmp_path / "app.cell").write_text(cell("A"), "utf-8")
    for package in (somac, somart):
        source = Path(str(package.__file__)).parent
        shutil.copytree(
            source, tmp_path / "copy" / source.name, ignore=shutil.ignore_patterns("__pycache__")
        )

    shutil.copytree(ROOT / "templates", tmp_path / "copy" / "templates")

    def verified() -> str:
        done = subprocess.run(
            [*SOMA, "verify", "app.cell", "--full"],
            cwd=tmp_path,
            env={
                **os.environ,
                "PYTHONPATH": str(tmp_path / "copy"),
                "SOMA_CACHE_DIR": str(tmp_path),
            },
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        return done.stderr

    claim = "a 'distributed' node has every write"
    assert f"✓ {claim}" in verified()
    rules = tmp_path / "copy" / "somart" / "core" / "protocols" / "cluster_phase.py"
    text = rules.read_text("utf-8")
    broken = text.replace(
        "return reachable >= required_members(members, consistency)", "return True"
    )
    assert broken != text
    rules.write_text(broken, "utf-8")
    assert f"⚠ does not hold: {claim}" in verified()
