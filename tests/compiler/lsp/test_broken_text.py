"""The language server survives seeded random edits of programs."""

from pathlib import Path

import pytest

from somac.frontend.text_edits import apply_edits
from somac.lsp.code_actions import quick_fixes
from somac.lsp.documents import analyze_document
from tests.compiler.lsp.random_edits import EXAMPLES, survive


@pytest.mark.slow
@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.parent.name)
def test_random_edits(path: Path) -> None:
    survive(path, 60, 1, 12)


def test_quick_fixes_replace_tokens_but_not_library_calls(tmp_path) -> None:
    text = "cell A { on f(n: Int) { if n === 1 and n != None { round(n, 2) } } }"
    path = str(tmp_path / "app.cell")
    ((fix, line),) = quick_fixes(analyze_document(path, text, {}))
    fixed = apply_edits(text, fix.edits)
    assert (line, fixed) == (1, text.replace("=== 1 and n != None", "== 1 && n != ()"))
    assert list(quick_fixes(analyze_document(path, fixed, {}))) == []
