"""A habit from another language that would give a wrong result gets a warning."""

import pytest

from somac.check import check
from somac.frontend.catalogue.builtins import BUILTINS
from somac.frontend.text_edits import apply_edits
from somac.manifest import Manifest
from somac.typecheck.rules.literal_parsers import PARSERS
from somart import App
from somart.core.errors import SomaError, error_status
from tests.compiler.flow.flow_ways import WAYS, codes_through
from tests.support.programs import compile_text, load_program

PROGRAM = """cell type User { name: String, team: String, email: String? }
const ZONE = "Berlin"
cell A {
    on f(s: String, xs: List<Int>, m: Map<String, Int>, users: List<User>, nickname: String?) {
        %s
    }
}"""
ARGUMENTS = ["(", [1, 2], {}, [{"name": "ann", "team": "red", "email": None}], None]


def diagnostics(text):
    return list(check(load_program(text), Manifest()))


def result(text):
    return App(compile_text(text)).call("A", "f", ARGUMENTS)


@pytest.mark.parametrize(
    ("code", "body"),
    [
        ("A502", "distinct(users, u => u.team)"),
        ("A502", "contains(from_json(s), x => x > 1)"),
        ("A502", "without(m, users)"),
        ("A502", "join(xs, xs)"),
        ("A502", 'redirect("/", { status: 301 })'),
        ("A502", 'sse(["a", "b"])'),
        ("A503", 'format_time(0, "UTC", "YYYY-MM-DD")'),
        ("A503", 'format_time(0, "UTC", "%Q")'),
        ("A503", 'regex_replace(s, "(a)", "$2")'),
        ("A503", "from_csv(s, { headers: s })"),
        ("A503", 'sha256(s, "utf8")'),
        ("A503", 'split(s, "=", 1)'),
        ("A503", 'redirect("/", "301")'),
        ("A503", 'response(200, s, "Content Type", s)'),
        ("A503", 'http_request("GET", "https://a.test", { params: m })'),
        ("A502", 'join(users, ",")'),
        ("A502", 'join([m[s], 1], ",")'),
        ("A502", 'response(200, users, "Content-Type", "text/csv")'),
        ("A502", 'let b = markup("<br>")\nlet all = "{s}{b}"\nmarkup("<p>{all}</p>")'),
        ("A503", r'regex_replace(s, "(a)", "\\1")'),
        ("A503", 'regex_replace(s, "a", "<$&>")'),
        ("A503", 'regex_replace(s, "(a)", "${1}x")'),
        ("A503", 'regex_test("^[a-z]+$", s)'),
        ("A503", 'regex_test(s, "/a/i")'),
        ("A503", r'split(s, "\\s+")'),
        ("A503", 'replace(s, "[^a-z]+", "-")'),
        ("A503", 'format_number(1, 2, "en-US")'),
        ("A503", 'without({ user: users[0] }, "user.team")'),
        ("A503", 'let hidden = ["taem"]\nwithout(users[0], hidden)'),
        ("A506", "let t = 0\nfor x in xs { if x > t { let t = x\nprint(t) } }\nt"),
        ("A508", r'regex_find_all(s, "\\w+")'),
        ("A508", r'regex_find(s, "#(\\w+)")'),
        ("A508", r'regex_find_all(s, "\\s*@(\\w+)")'),
        ("A508", r'regex_find_all(s, "\\b\\pL+\\b")'),
        ("A508", r'regex_test(s, "\\bcafé\\b")'),
        ("A506", "let seen = false\nfor x in xs { let seen = true\nprint(seen) }\nseen"),
        ("A506", "let seen = {}\nfor x in xs { let seen = { last: x }\nprint(seen) }\nseen"),
        ("A508", r'regex_test(s, "\\b(tea|café|milk)\\b")'),
        ("A508", r'regex_find_all(s, "\\b[A-ZÄÖÜa-z]+\\b")'),
        ("A502", '"Hello {nickname}"'),
        ("A502", 'map(users, u => "{u.name} <{u.email}>")'),
        ("A503", 'datetime("{today()} 09:00")'),
        ("A503", "to_int(s, 64)"),
        ("A504", "xs[len(s)] ?? 0"),
        ("A504", 's[0] ?? ""'),
        ("A509", 'let all = {}\nall = { ...all, "{s}": 1 }\nall.keys'),
        ("A509", 'let all: Map = {}\nall = { ...all, "{s}": 1 }\nall.keys'),
        ("A509", 'without(reduce(xs, {}, (all, x) => { ...all, "{x}": 7 }), "a").values'),
        ("A505", "{ ...m, s: 1 }"),
        ("A505", "let all = {}\nfor x in xs { all = { ...all, x: x * x } }\nall"),
        ("A505", "reduce(xs, {}, (all, x) => { ...all, x: true })"),
        ("A506", "let t = 0\nfor x in xs { let t = t + x\nprint(t) }\nt"),
        ("A506", "let i = 0\nwhile i < 3 { let i = i + 1\nprint(i) }"),
    ],
)
def test_a_wrong_guess_gets_one_error(code, body):
    assert [(d.code, d.severity.name) for d in diagnostics(PROGRAM % body)] == [(code, "ERROR")]


@pytest.mark.parametrize(
    "body",
    [
        'regex_test(s, "^[0-9]{3}{s}") && regex_test(s, "[0-9]{3}")',
        'format_time(0, "+05:30", "%-d %B, %H:%M")',
        'parse_time(s, s, "%d.%m.%Y %I:%M %p %z")',
        'format_number(1, 2, { thousands: ".", decimal: s })',
        'let zone = ""\nzone = s\ndate(0, zone) + 2d',
        r'regex_find_all(s, "[\\w.+-]+@[\\w-]+\\.[\\w.]+")',
        r'regex_replace(s, "\\b(\\w+)@\\w+\\.\\w+", "$1")',
        "m[s] ?? xs.get(0) ?? 0",
        "[(), 1][0] ?? 0",
        "let rest = without({ a: 1, b: s }, s)\nrest.values",
        r'regex_find(s, "\\b\\d+\\b€")',
        'print("{nickname}")\nif nickname == () { "{m[s]}" } else { "{nickname}" }',
        """[markup("<p title='{nickname}'>"), to_string(nickname)]""",
        '[datetime("{s} 09:00", s), datetime("{s}T09:00:00+01:00")]',
        r'[regex_test(s, "\\w+"), regex_find(s, "<(\\w+)>"), regex_split(s, "\\b\\d\\b")]',
        'regex_test(replace(s, "[name]", "."), "/static/img")',
        "let total = sum(xs)\nreturn { ...m, total: len(xs), all: total }",
        "let row = from_json(s)\nreturn { ...row, s: row[s] }",
        '[{ ...m, "s": 1 }, { ...m, s: len(s) }, { s: 1 }]',
        'let name = s\nprint(name)\nmap(users, u => { ...u, name: "x" })',
        "for x in xs { let x = x + 1\nprint(x) }",
        'if s != "" { let s = trim(s)\nprint(s) }\ns',
        'let _ = write_file("a", s)\n1',
        'contains(markup("<p>"), s)',
        'let page = trim(s)\ns = markup("<p>{page}</p>")\ns',
    ],
)
def test_similar_code_that_is_right_gets_none(body):
    assert [d.message for d in diagnostics(PROGRAM % body)] == []


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('let layout = "%Y"\nformat_time(0, layout)', "1970"),
        ("date(2028, 1, 1) + 1", "2028-01-02"),
        ("xs[5] ?? 7", 7),
        ("drop(xs, 2)[-1] ?? 7", 7),
        ("users[3]?.name", None),
        ("{ ...m, s: (m[s] ?? 0) + 1 }", {"(": 1}),
        ("let t = 0\nfor x in xs { let t = t + x }\nt", 3),
        ("date(2028, 1, 3) - date(2028, 1, 1) > 7", False),
        ("let c = {}\nfor x in xs { c = { ...c, x: (c[x] ?? 0) + 1 } }\nc", {"1": 1, "2": 1}),
        ("xs[5] == ()", True),
    ],
)
def test_the_fix_gives_the_intended_value(body, expected):
    (warning,) = diagnostics(PROGRAM % body)
    fixed = apply_edits(PROGRAM % body, warning.edits)
    assert diagnostics(fixed) == []
    assert result(fixed) == expected


@pytest.mark.parametrize(
    ("code", "body"),
    [
        ("A501", 'let page = markup("<p>")\nuppercase(page)'),
        ("A504", 'users[5].name ?? "x"'),
        ("A504", "xs[-2] ?? 0"),
        ("A505", "let row = from_json(s)\nreturn { ...row, s: row[s] ?? 0 }"),
    ],
)
def test_an_uncertain_fix_has_no_edit(code, body):
    assert [(d.code, d.edits) for d in diagnostics(PROGRAM % body)] == [(code, ())]


OPTIONALS = """cell type User { name: String, email: String? }
cell type Mail { variants { Sent { note: String? }, Failed(String?) } }
cell A {
    memory { users: Map<String, User> [persistent] }
    on email_of(user: User) -> String? { user.email }
    on f(user: User, boss: User?, mail: Mail, nickname: String?) { %s }
}"""


@pytest.mark.parametrize(
    "body",
    [
        '"Hi {boss?.name%s}"',
        '"Hi {nickname ?? user.email%s}"',
        '"Hi {email_of(user)%s}"',
        '"Hi {A.email_of(user)%s}"',
        'let email = user.email\n"Hi {email%s}"',
        'let email = user.email\nlet address = email\n"Hi {address%s}"',
        'let { email } = user\n"Hi {email%s}"',
        'match user { { email } -> "Hi {email%s}" }',
        'match mail { Sent { note } -> "Hi {note%s}"\n_ -> "" }',
        'match mail { Failed(reason) -> "Hi {reason%s}"\n_ -> "" }',
        'match user.email { "a" -> ""\nemail -> "Hi {email%s}" }',
        'let email = if boss == () { user.email } else { "a" }\n"Hi {email%s}"',
        '"Hi {users["a"]?.email%s}"',
        'markup("<p>{uppercase("Hi {nickname%s}")}</p>")',
    ],
)
def test_an_optional_that_reaches_a_string_needs_a_default(body):
    assert [d.code for d in diagnostics(OPTIONALS % (body % ""))] == ["A502"]
    assert diagnostics(OPTIONALS % (body % ' ?? ""')) == []


@pytest.mark.parametrize(
    "body",
    [
        'let email = user.email\nif email == () { "" } else { "Hi {email}" }',
        'let email = user.email\nif user.email == () { "" } else { "Hi {email}" }',
        'if user.email == () { return "" }\nlet email = user.email\n"Hi {email}"',
        'if user.email == () { return "" }\nlet { name, email } = user\n"{name} {email}"',
        'if user.email == () { return "" }\nmatch user { { email } -> "Hi {email}" }',
        'match user { { email: () } -> ""\n{ email } -> "Hi {email}" }',
        'match mail { Failed(()) -> ""\nFailed(reason) -> "Hi {reason}"\n_ -> "" }',
        'match try { len(user.name) } { { error } -> "Failed: {error}" }',
        'let email = user.email ?? "none"\n"Hi {email}"',
        'match mail { Sent { note } if note != () -> "Hi {note}"\n_ -> "" }',
        'let email = user.email\nmarkup("<p>{markup("<b>{email}</b>")}</p>")',
    ],
)
def test_an_optional_that_cannot_become_null_gets_no_warning(body):
    assert diagnostics(OPTIONALS % body) == []


def test_the_fix_makes_a_failed_write_fail(tmp_path):
    text = PROGRAM % f'write_file("{tmp_path}", s)\n1'
    (warning,) = diagnostics(text)
    with pytest.raises(SomaError, match="cannot write the file"):
        result(apply_edits(text, warning.edits))


@pytest.mark.parametrize(
    ("body", "is_fixed"),
    [
        ("file", False),
        ('response(200, file, "Content-Type", file.content_type)', False),
        ('response(200, file, "Content-Type", "image/png")', True),
    ],
)
def test_a_file_as_a_response_gets_a_warning(body, is_fixed):
    text = f'cell A {{ on f(file: File) [PUT "/f"] {{ {body} }} }}'
    (warning,) = diagnostics(text)
    assert warning.code == "W420"
    assert (diagnostics(apply_edits(text, warning.edits)) == []) == is_fixed


@pytest.mark.parametrize(
    ("call", "literal", "computed"),
    [
        ("regex_test(s, %s)", '"(?=a)"', "s"),
        ("let pattern = %s\nregex_split(s, pattern)", '"["', "s"),
        ("format_time(0, %s)", "ZONE", "s"),
        ('parse_time("1", "UTC", %s)', '"%-d"', "s"),
        ('format_time(0, if s == "" { "UTC" } else { %s })', "ZONE", "s"),
        ("regex_test(s, %s)", '"(?={s})"', '"a{s}"'),
        ("add_days(today(), %s)", "2d", "len(s) * 9999999"),
        ("from_json(%s)", '"[1"', "s"),
        ("date(%s)", '"01.02.2028"', "s"),
        ("today() - %s", "1", "len(s)"),
        ("decimal(1, 2, %s)", '"nearest"', "s"),
        ("sort(xs, %s)", '"down"', "s"),
        ('from_csv("name,team", User, { timezone: %s })', '"Paris"', "s"),
    ],
)
def test_an_invalid_literal_is_a_500_and_an_invalid_input_a_422(call, literal, computed):
    for value, codes, status in ((literal, ["A503"], 500), (computed, [], 422)):
        text = PROGRAM % (call % value)
        assert [d.code for d in diagnostics(text)] == codes
        with pytest.raises(SomaError) as failure:
            result(text)
        assert error_status(failure.value) == status


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ('_day(0, "Berlin")', 500),
        ("_day(0, BAD)", 500),
        ("_day(s, GOOD)", 422),
        ("[_day(0, GOOD), _day(0, s)]", 422),
        ('date(0, absent ?? "Berlin")', 500),
        ('date(0, s ?? "Berlin")', 422),
        ("today() + 7 * n", 500),
        ('distinct([{ a: 1 }], ["a"])', 500),
        ('sort_by([{ a: 1 }], "a", true)', 500),
    ],
)
def test_the_status_blames_whoever_chose_the_rejected_value(body, status):
    text = f"""setting BAD: String = "Berlin"
    setting GOOD: String = "UTC"
    cell A {{
        on _day(at: Any, zone: String) {{ date(at, zone) }}
        on f(s: String, n: Int, absent: String?) [GET "/"] {{ {body} }}
    }}"""
    with pytest.raises(SomaError, match=r"date:|Date|distinct|sort_by") as failure:
        App(compile_text(text)).call("A", "f", ["Paris", 2, None])
    assert error_status(failure.value) == status


@pytest.mark.parametrize(
    ("call", "advice", "followed", "intended"),
    [
        ('trim("xax", "x")', "regex_replace", 'regex_replace("xax", "^x+|x+$", "")', "a"),
        ('replace("aa", "a", "b", 1)', "split", 'join(split("aa", "a", 2), "b")', "ba"),
        ('regex_test("A", "a", "i")', "(?i)", 'regex_test("A", "(?i)a")', True),
        ('"{s:03d}"', 'pad_start(s, 3, "0")', '"{pad_start(7, 3, "0")}"', "007"),
        ('sort_by(users, "-name")', '"name", "desc"', 'len(sort_by(users, "name", "desc"))', 1),
    ],
)
def test_an_argument_with_a_meaning_elsewhere_is_not_just_dropped(call, advice, followed, intended):
    (error,) = diagnostics(PROGRAM % call)
    assert advice in error.fix
    assert result(PROGRAM % followed) == intended


def test_each_pattern_format_zone_and_option_has_a_parser():
    names = "pattern format zone options encoding algorithm rounding order operator status"
    without_parser = {
        builtin.name
        for builtin in BUILTINS.values()
        for signature in builtin.signatures
        for position, parameter in enumerate(signature.parameters)
        if parameter.name in names.split() and position not in PARSERS.get(builtin.name, ())
    }
    assert without_parser == {"sort_by"}  # its typing rule tells directions from further keys


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("pattern", "code"), [('"/a+/i"', "A503"), (r'"\\w+"', "A508")])
def test_a_pattern_is_followed_in_every_way_and_its_neighbour_is_not(way, pattern, code):
    use = 'print(regex_replace("text", y, ""))'
    assert code in codes_through(way, pattern, '"a+"', use)
    assert code not in codes_through(way, '"a+"', pattern, use)
