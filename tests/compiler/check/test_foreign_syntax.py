"""Foreign syntax gets a located hint, and `soma fix` rewrites it only where that is safe."""

import random
import re
from pathlib import Path

import pytest

from somac.frontend.syntax.foreign_syntax import Hint, code_only, hints
from somac.load import load_text
from tests.compiler.check.foreign_programs import (
    SERVICE,
    SHOP,
    USERS,
    Case,
    fixed,
    messages,
    read_cases,
    result,
    summary,
)
from tests.support.paths import ROOT

HABITS = Path(__file__).parent / "habits.txt"
CASES = read_cases(HABITS)
IN_A_SERVICE = read_cases(HABITS.with_name("habits_in_a_service.txt"), SERVICE)
IN_A_SHOP = read_cases(HABITS.with_name("habits_in_a_shop.txt"), SHOP)
WITH_USERS = read_cases(HABITS.with_name("habits_with_users.txt"), USERS)


@pytest.mark.parametrize(
    "case",
    CASES + IN_A_SERVICE + IN_A_SHOP + WITH_USERS,
    ids=lambda case: case.written.splitlines()[0][:40],
)
def test_foreign_syntax_gets_a_located_hint(case: Case) -> None:
    assert summary(case.text) == case.diagnostics
    assert all(found.fix for found in messages(case.text))
    rewritten = fixed(case.text)
    # The cases compare parameters with `None`, although these are not optional (A515).
    assert all(error.code == "A515" for error in messages(rewritten)) == case.is_fixable
    if case.is_fixable:
        assert result(rewritten) == case.meant


def program(body: str = "", section: str = "", item: str = "") -> str:
    return f"""{item}
cell A {{
    memory {{ users: Map<String, Map> [persistent]  counts: Map<String, Int>  log: List<String> }}
    {section}
    on notify(id: String) {{ id }}
    on example(id: String, name: String, n: Int, ok: Bool, xs: List<Int>, user: Map) {{
        {body}
    }}
}}
"""


@pytest.mark.parametrize("hint", hints().values(), ids=list(hints()))
def test_examples_pass_check(hint: Hint, tmp_path: Path) -> None:
    keyword = hint.example.split()[0]
    if keyword == "use":
        (tmp_path / "lib").mkdir()
        (tmp_path / "lib" / "pricing.cell").write_text("cell Pricing { }")
        assert load_text(program(item=hint.example), str(tmp_path / "app.cell")).program
    elif keyword in ("cell", "test"):
        assert messages(program(item=hint.example)) == []
    elif keyword in ("on", "memory", "state", "every", "const"):
        assert messages(program(section=hint.example)) == []
    else:
        # Nothing uses the result of a fragment (A512), and `user` is not optional here (A515).
        assert {error.code for error in messages(program(hint.example))} <= {"A512", "A515"}


@pytest.mark.parametrize(
    "params", ["tags: List<String> = []", "n: Int, m: Map = {}", "\n    tags: List<Int> = [1],\n"]
)
def test_a_list_or_map_can_be_a_default(params: str) -> None:
    assert messages(program(section=f"on f({params}) {{ 1 }}")) == []


@pytest.mark.slow
def test_line_patterns_do_not_match_valid_programs() -> None:
    patterns = [h.pattern for h in hints().values() if h.pattern and not (h.at_error or h.code)]
    for path in (ROOT / "examples").rglob("*.cell"):
        code = code_only(path.read_text("utf-8"))
        code = re.sub(r"(?m)^\s*let\s*[(\[][^=]*=", "", code)  # the matcher exempts destructuring
        assert [p for p in patterns if re.search(p, code, re.MULTILINE)] == [], path


@pytest.mark.parametrize(
    "body",
    [
        'round(decimal("19.899"), 2)',
        'decimal("1.10") ** 2',
        "name.lstrip()",
        "push(xs, 1)  xs",
        "xs.size",
        'name || "nobody"',
        'let shown = name or "nobody"',
        "let shown = user.name or name",
        "let count = ok and n",
        "if user and ok { 1 }",
        "if ok and xs |> any(x => x > 1) { 1 }",
        "if not n == 3 { 1 }",
        "if not ok == true { 1 }",
        "if not xs { 1 }",
        'require !ok and n > 1 else "no"',
        "let other = name\nNone",
        "let other = n;\n-1",
        "let other = n;\n(n + 1)",
        "if ok { return;\nprint(n) }",
        "[0; 3]",
        "'it''s'",
        "let both = 'a' 'b'",
        "b'x'",
        "'{name}'",
        "let nil = 1  let or = 2  nil + or + user.None",
        '"None and True" // None or False',
        "/* None /* and */ True; */ 1",
    ],
)
def test_fix_leaves_code_whose_meaning_could_change(body: str) -> None:
    assert fixed(program(body)) == program(body)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("if not ok and n > 1 { None }", "if !ok && n > 1 { () }"),
        ("if not (n == 3) { 1 }", "if !(n == 3) { 1 }"),
        ("if n or name { 1 }", "if n || name { 1 }"),
        ('require n > 1 and ok else "no"', 'require n > 1 && ok else "no"'),
        ("xs |> filter(x => x > 1 and x < 9)", "xs |> filter(x => x > 1 && x < 9)"),
        ("let a = True and ok\nlet b = n or 5", "let a = true && ok\nlet b = n or 5"),
        ("let a = 'x'; # it's None\na", 'let a = "x" // it\'s None\na'),
    ],
)
def test_fix_rewrites_tokens(before: str, after: str) -> None:
    assert fixed(program(before)) == program(after)


def test_fix_keeps_a_variant_named_none() -> None:
    text = program("if ok and n > 1 { None }", item="cell type Choice { variants { None, One } }")
    assert fixed(text) == text.replace(" and ", " && ")


@pytest.mark.slow
def test_several_foreign_constructs_in_one_file() -> None:
    text = """class Shop:
    def price(self, item, count=1):
        if item is None or not count > 0:
            raise ValueError("what?")
        elif count > 10 and item != 'gold':
            return 5 * count
        return [x * 2 for x in [count]][0]
"""
    found = messages(text)
    assert len({d.message for d in found}) == len(found)
    assert (found[0].span.line, found[0].message) == (1, hints()["class"].message)
    assert fixed(text) == text


@pytest.mark.slow
def test_corrupted_programs_do_not_crash_hints_or_fixes() -> None:
    rng = random.Random(7)
    words = [word for case in CASES for word in case.written.split()]
    for _ in range(40):
        text = rng.choice(CASES).text
        for _ in range(3):
            start = rng.randrange(len(text))
            put = rng.choice(["", "(", "}", "[", ":", "\n", f" {rng.choice(words)} "])
            text = text[:start] + put + text[start + rng.randrange(8) :]
        assert all(d.message for d in messages(text))
        assert fixed(text) == text or load_text(fixed(text)).program is not None


def test_a_destructuring_let_is_not_an_element_assignment() -> None:
    assert "element-assignment" not in summary(program("let [a, b] = xs + )"))


@pytest.mark.parametrize(
    ("arm", "hint"),
    [
        ("1 | 2 -> 1", "pattern_alternatives"),
        ("(1, 2) -> 1", "tuple_pattern"),
        ("(1, a) || (a, 1) if ok -> 1", "tuple_pattern"),
        ("1 -> ok | ok", "logic"),
    ],
)
def test_a_foreign_pattern_gets_its_own_hint(arm: str, hint: str) -> None:
    loaded = load_text(program(f"match n {{\n{arm}\n_ -> 0 }}"), "app.cell")
    assert hints()[hint].message in repr(loaded.diagnostics[0])
