"""The lint of `from __future__ import annotations`, on what it must report and accept."""

import pytest

from tests.project.future_imports import MISSING, NEEDLESS, main

FUTURE = "from __future__ import annotations\n"

SLOW_WITHOUT_IT = [
    "lazy from a import A\nclass Row(NamedTuple):\n    a: A | None",
    "lazy import a.b\n@dataclass(frozen=True)\nclass Row:\n    a: a.b.A",
    "class Tree(NamedTuple):\n    children: tuple[Tree, ...]",
    "class Row(Protocol):\n    key: Key\ntype Key = str",
    "class Syntax(Frozen): ...\nclass Expr(Syntax): ...\nclass Call(Expr):\n    inner: Call",
]
FAST_WITHOUT_IT = [
    "lazy from a import A\ndef f(a: A) -> Later: ...\nclass Later: ...",
    "lazy from a import A\nclass Plain:\n    a: A",
    "from a import A\nclass Key: ...\nclass Row(NamedTuple):\n    a: A\n    key: Key",
    "class Row(NamedTuple):\n    a: int\n    def copy(self) -> Row: ...",
]


@pytest.fixture
def lint(tmp_path, capsys):
    def run(source):
        (tmp_path / "module.py").write_text(source)
        return main([tmp_path]), capsys.readouterr().out.partition(": ")[2].strip()

    return run


@pytest.mark.parametrize("source", SLOW_WITHOUT_IT)
def test_a_record_that_would_evaluate_a_deferred_name_needs_the_import(lint, source):
    assert lint(source) == (1, MISSING)
    assert lint(FUTURE + source) == (0, "")


@pytest.mark.parametrize("source", FAST_WITHOUT_IT)
def test_other_modules_do_not_have_the_import(lint, source):
    assert lint(source) == (0, "")
    assert lint(FUTURE + source) == (1, NEEDLESS)
