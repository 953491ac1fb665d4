"""The message for a habit from another language names a spelling that passes `check --strict`."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest

MANIFEST = '[package]\nname = "app"\n'
PROGRAM = """cell A {
    on f(s: String, xs: List<Int>, ages: Map<String, Int>, t: DateTime, day: Date, code: Int) {
        %s
    }
}
"""
CAUGHT = "let r = try { idiv(1, code) }\n        "

# The snippet, a part of its message, and the code that the message leads to.
REWRITTEN = [
    ("map(x => x + 1, xs)", "`map(xs, x => x + 1)`", "map(xs, x => x + 1)"),
    ('format_time(t, "YYYY-MM-DD")', '"%Y-%m-%d"', 'format_time(t, "%Y-%m-%d")'),
    ('parse_time(s, "D/MM/YYYY")', '"%d/%m/%Y"', 'parse_time(s, "%d/%m/%Y")'),
    ('format_time(t, s, "dd.mm HH:MM")', '"%d.%m %H:%M"', 'format_time(t, s, "%d.%m %H:%M")'),
    ('format_time(t, "h:mm A", s)', 's, "%-I:%M %p"', 'format_time(t, s, "%-I:%M %p")'),
    (
        'format_time(t, "%H:%M", "Europe/Berlin")',
        '"Europe/Berlin", "%H:%M"',
        'format_time(t, "Europe/Berlin", "%H:%M")',
    ),
    ("1_000_000", "`1000000`", "1000000"),
    ("round(1_000.5)", "`1000.5`", "round(1000.5)"),
    ("0xFF", "`255`", "255"),
    ("t + 1w", "`7d`", "t + 7d"),
    ("t + 2hours", "`2h`", "t + 2h"),
    ("[t + 30sec]", "`30s`", "[t + 30s]"),
    ("day.year", "`date_parts(day).year`", "date_parts(day).year"),
    ("day.month + 1", "`date_parts(day).month`", "date_parts(day).month + 1"),
    ("t.hour", "`date_parts(t).hour`", "date_parts(t).hour"),
    (CAUGHT + "r.error.message", "`r.error`", CAUGHT + "r.error"),
    ("reduce(xs, (a, b) => a + b, 0)", "(xs, 0, (a, b)", "reduce(xs, 0, (a, b) => a + b)"),
    ("xs |> reduce((a, b) => a + b, 0)", "(xs, 0, (a, b)", "xs |> reduce(0, (a, b) => a + b)"),
    ("reduce(0, xs, (a, b) => a + b)", "(xs, 0, …)", "reduce(xs, 0, (a, b) => a + b)"),
    ("filter(x => x > 1, xs)", "(xs, x => x > 1)", "filter(xs, x => x > 1)"),
    ('join(",", xs)', '`join(xs, ",")`', 'join(xs, ",")'),
    ("add_days(3, day)", "`add_days(day, 3)`", "add_days(day, 3)"),
    (r'regex_test(s, r"\d")', '"""', r'regex_test(s, """\d""")'),
]
LEFT_TO_THE_AUTHOR = [
    ('fail(code, "x")', '`fail(400, "x")`', 'fail(400, "x")'),
    ('fail("no")', '`fail(400, "no")`', 'fail(400, "no")'),
    ('fail("no", 404)', '`fail(404, "no")`', 'fail(404, "no")'),
    ('format_time(t, "Do MMMM")', "no codes such as %Y", 'format_time(t, "%d %B")'),
    ("t + 5m", "`5min`", "t + 5min"),
    ("t + 3 days", "`3d`", "t + 3d"),
    ("day + 6months", "`add_months`", "add_months(day, 6)"),
    ("lines(s)", r'split(name, "\n")', r'split(s, "\n")'),
    ("month(day)", "`date_parts`", "date_parts(day).month"),
    ("day.weekday", "1 for Monday", "date_parts(day).weekday"),
    (CAUGHT + "r.error.status", "`status`", CAUGHT + "r.status"),
    ("xs.size", "`len(xs)`", "len(xs)"),
    ("sort(xs, (a, b) => a - b)", "`sort_by(items, item => …)`", "sort_by(xs, item => item)"),
    ("sort_by(xs, (a, b) => a - b)", "`sort_by(xs, item => …)`", "sort_by(xs, item => item)"),
    ("max(xs, x => -x)", "`max_by(items, item => …)`", "max_by(xs, item => -item)"),
    ('pad_start(s, "0", 3)', '`pad_start(s, 3, "0")`', 'pad_start(s, 3, "0")'),
    ("3 |> take(xs)", "`take(xs, 3)`", "take(xs, 3)"),
    (
        "map(xs, (x, i) => i)",
        "`enumerate(xs) |> map((index, item) => …)`",
        "enumerate(xs) |> map((index, item) => index)",
    ),
    (
        "for (i, x) in xs { print(i, x) }",
        "`for (index, item) in enumerate(xs)`",
        "for (index, item) in enumerate(xs) { print(index, item) }",
    ),
    ("try { idiv(1, code) } ?? 0", "}.value ?? ", "try { idiv(1, code) }.value ?? 0"),
    (
        'for c in "abc" { print(c) }',
        '`regex_find_all("abc", "(?s).")`',
        'for c in regex_find_all("abc", "(?s).") { print(c) }',
    ),
    ('f"a {s}"', "without a prefix", '"a {s}"'),
    ('b"abc"', '`bytes("abc")`', 'bytes("abc")'),
    ('ages["a"]!', "`??`", 'ages["a"] ?? fail(404, "none")'),
    ('ages["a"]! + 1', "`??`", '(ages["a"] ?? 0) + 1'),
    ("return s, 404", "`response`", "return response(404, s)"),
    ('return { error: "no" }, 404', "`response`", 'return response(404, { error: "no" })'),
]


def messages(body):
    loaded = load_text(PROGRAM % body)
    diagnostics = check(loaded.program, Manifest()) if loaded.program else loaded.diagnostics
    return [f"{d.message} {d.hint} {d.fix}" for d in diagnostics]


@pytest.mark.parametrize(("written", "advice", "meant"), REWRITTEN + LEFT_TO_THE_AUTHOR)
def test_a_message_leads_to_code_that_passes(soma_on, tmp_path, written, advice, meant):
    [message] = messages(written)
    assert advice in message
    checked = soma_on(PROGRAM % meant, "check", "--strict", manifest=MANIFEST)
    assert checked.code == 0, checked.output

    soma_on(PROGRAM % written, "fix", manifest=MANIFEST)
    is_certain = (written, advice, meant) in REWRITTEN
    assert (tmp_path / "app.cell").read_text() == PROGRAM % (meant if is_certain else written)


def test_an_assertion_that_parses_as_a_negation_of_the_next_line_is_explained():
    assert "no non-null assertion" in messages('let age = ages["a"]!\nage + 1')[0]


@pytest.mark.parametrize("name", ["average", "validate", "eyes", "subtring", "pluk"])
def test_no_unrelated_or_removed_builtin_is_suggested(name):
    [message] = messages(f"{name}(xs)")
    assert f"define `on {name}(…)`" in message


def test_a_fix_does_not_change_a_constant_that_other_code_may_use(soma_on, tmp_path):
    program = 'const DAY = "YYYY"\n' + PROGRAM % "[format_time(t, DAY), format_time(t, s, DAY)]"
    soma_on(program, "fix", manifest=MANIFEST)
    assert (tmp_path / "app.cell").read_text() == program
