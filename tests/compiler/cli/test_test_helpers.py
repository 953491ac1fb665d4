"""The helpers of test cells: their rights, their sharing between files, and test reports."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from somac.check import check
from somac.cli.build_commands.build import build_package
from somac.cli.run_commands import cell_tests
from somac.cli.run_commands.cell_tests import CellTestOptions
from somac.formatter import format_text
from somac.load import load
from somac.lsp.indexer import build_symbol_index
from somac.manifest import Manifest

pytestmark = pytest.mark.slow

MAIN = """setting HOST: String = "a.example"
cell type Draft { title: String, price: Decimal = 1 }
cell Notes {
    memory { notes: Map<Int, String> [persistent] }
    state life [public] { initial: fresh  fresh -> read }
    policy "own notes" for author in notes { author == caller.user }
    on add(req: Request, id: Int = 1) -> Int [POST "/notes", user] {
        notes.set(id, req.user ?? "")
        id
    }
    on post(req: Request, draft: Draft, copies: Int = 1) -> String [POST "/drafts", user] {
        "{req.user} {draft.title} {copies}"
    }
    on ping() [POST "/ping", user] { later fetch() }
    on fetch() [outside] { http_request("GET", "https://{HOST}/") }
    on secret() -> Int [GET "/secret", role(admin)] { 7 }
    on share(n: Int) [GET "/share", public] { 1 / n }
}
"""

FIXTURES = """cell test Given {
    const ANN = "ann"
    on note_by(user: String = ANN, id: Int = 1) -> Int {
        as_user(user)
        add(id)
    }
    on two_notes() { [note_by(), note_by(id: 2, user: "bob")] }
    on row(id: Int) { notes.set(id, "eve") }
    on rows(count: Int) {
        if count == 0 { return }
        row(count)
        rows(count - 1)
    }
    on posts(title: String) {
        [post({ title }), post({ title }, 2), Notes.post(copies: 3, draft: { title })]
    }
    on forwarded(req: Request) {
        assert add(req) == 1
        add(req, 2)
    }
    on the_secret() { secret() }
    on half_done() {
        add()
        share(0)
    }
    on pinged() {
        HOST = "b.example"
        stub("GET https://b.example/*", { json: 1 })
        assert send_request("POST", "/ping").status == 200
        advance_clock(0)
        assert [len(calls("GET https://b.example/*"))] == [1]
    }
    on priced(draft: Draft, tax: Decimal = 2) -> Draft { { ...draft, price: draft.price + tax } }
    on as_each(users: List<String>, action: Any) {
        for user in users {
            as_user(user)
            assert action(user) > 0
        }
    }
    on was_read(id: String) { transition(id, "read") }
    on count_is(count: Int) {
        assert notes.len == count
    }
}
"""

SHARED = """use tests::fixtures

test "a helper signs in, and the user stays" {
    assert Given.two_notes() == [1, 2]
    add(3)
    assert notes.values == [Given.ANN, "bob", "bob"]
}
test "no policy applies to its slots" {
    as_user("ann")
    fixtures.Given.rows(3)
    count_is(3)
}
test "it omits or passes a request" {
    as_user("ann")
    assert Given.posts("a") == ["ann a 1", "ann a 2", "ann a 3"]
    assert Given.forwarded() == 2
}
test "access rules apply to its calls" {
    assert try { Given.the_secret() }.status == 401
    as_user("ann")
    assert try { Given.the_secret() }.status == 403
}
test "each of its calls is a transaction" {
    as_user("ann")
    assert try { Given.half_done() }.error != ()
    assert notes.len == 1
}
test "it has settings, stubs, requests and the clock" {
    as_user("ann")
    Given.pinged()
}
test "its parameters have their types" {
    assert type_of(Given.priced({ title: "a" }).price) == "Decimal"
    assert ({ title: "a" } |> Given.priced(tax: 3)).price == 4
}
test "it is a function, and takes one" {
    assert (["ann"] |> map(Given.note_by)) == [1]
    let count = 10
    Given.as_each(["bo", "eve"], user => add(count + len(user)))
    assert notes.values == ["ann", "bo", "eve"]
}
test "it changes states" {
    let id = "n{next_id()}"
    Given.was_read(id)
    assert get_status(id) == "read"
}
"""

TRANSACTIONS = """cell test Released {
    on visible() { notes.len }
    on half_done(req: Request) { add(req)  share(0) }
    on the_secret() { secret() }
    on request_of(user: String) { { user } }
    on forged() {
        let req = request_of("ann")
        [add(req), add({ user: "ann" }), add({ ...req, ip: "" }), post(req, { title: "a" })]
    }
    on seed() [bypass_policies] { notes.set(5, "eve") }
    on assert(holds: Bool) { require holds else "no" }
    on checked() { assert(false) }
    property "p" forall x: Int in 0..1 ensures the_secret() == 7
    test "a helper is one transaction of the user" {
        as_user("ann")
        assert try { half_done() }.error != ()
        seed()
        assert [notes.len, visible(), the_secret()] == [1, 0, 7]
        assert forged() == [1, 1, 1, "ann a 1"]
        assert try { checked() }.error != ()
    }
}
"""


@pytest.fixture
def project(cell, tmp_path, monkeypatch):
    """Return a function that writes the program and the given test files, and loads them."""
    monkeypatch.chdir(tmp_path)

    def write(main=MAIN, **tests):
        cell("", "soma.toml")  # only a project has a folder of tests
        cell(main, "main.cell")
        files = [cell(text, f"tests/{name}.cell") for name, text in tests.items()]
        return load("main.cell", files)

    return write


def run_tests(**options):
    return cell_tests.test_program(CellTestOptions("main.cell", **options))


def test_a_helper_of_another_file_has_the_rights_of_a_test_block(project, capfd):
    program = project(fixtures=FIXTURES, notes=SHARED).program
    assert run_tests() == 0
    assert "9 passed" in capfd.readouterr().out
    findings = check(program, Manifest())
    assert not [d.message for d in findings if d.span and "tests" in d.span.source.path]
    assert format_text(FIXTURES).text == FIXTURES


def test_a_test_calls_a_lambda_although_those_of_the_program_wait(project):
    main = "cell App { on nap() { let wait = ms => sleep(ms)  wait(1) } }"
    project(
        main, apply='cell test T { on at(f: Any) { assert f(1) == 2 } test "t" { at(n => 2) } }'
    )
    assert run_tests() == 0


def test_a_helper_calls_a_handler_of_several_transactions(project):
    main = """cell App {
        memory { rows: Map<Int, Int> }
        on fill() { each 1 n in [1, 2] { rows.set(n, n) } }
    }
    cell test T { on filled() { fill() } test "t" { filled()  assert rows.len == 2 } }"""
    project(main)
    assert run_tests() == 0


def test_a_released_helper_stays_one_transaction(project):
    newer = """cell test New { on both() { as_user("ann")  Released.seed() } }
        test "it can be shared" { New.both()  assert notes.len == 1 }"""
    project(released=TRANSACTIONS, shared=newer)
    assert run_tests() == 0


def test_test_cells_of_one_name_hide_neither_each_other_nor_the_program(project):
    text = """cell test Given { on number() { %d } }
        cell test Notes { test "own" { assert Given.number() == %d * Notes.share(1) } }"""
    project(first=text % (1, 1), second=text % (2, 2))
    assert run_tests() == 0


def test_a_failure_shows_the_helper_and_its_test(project, capfd):
    fixtures = "cell test Given {\non has(n: Int) { assert n == 1 }\non zero() { share(0) }\n}"
    tests = 'test "wrong" {\ntry { Given.has(2) }\n}\ntest "crash" {\nGiven.zero()\n}'
    project(fixtures=fixtures, notes=tests)
    assert run_tests() == 1
    assert [line.strip() for line in capfd.readouterr().err.splitlines()] == [
        "tests/fixtures.cell:2: on has(n: Int) { assert n == 1 }",
        "left:  2",
        "right: 1",
        "called from tests/notes.cell:2:1: try { Given.has(2) }",
        "tests/notes.cell:5: Given.zero()",
        'at main.cell:17:47: on share(n: Int) [GET "/share", public] { 1 / n }',
        "called from zero at tests/fixtures.cell:3:13: on zero() { share(0) }",
        'tests/notes.cell:1: test "wrong"',
        'tests/notes.cell:4: test "crash"',
    ]


@pytest.mark.parametrize(
    ("only", "headings"),
    [
        ("", ["Paying (tests/money.cell)", "main.cell", "tests/clients.cell"]),
        ("clients", ["tests/clients.cell"]),
        ("money.cell", ["Paying (tests/money.cell)"]),
        ("Tests", ["Paying (tests/money.cell)", "main.cell", "tests/clients.cell"]),
    ],
)
def test_reports_name_files(project, capfd, only, headings):
    test = 'test "works" { assert true }'
    helpers = "cell test Given { on nothing() {} }"
    project(test, clients=test, money=f"cell test Paying {{ {test} }}", fixtures=helpers)
    assert run_tests(only=only, junit=Path("report.xml")) == 0
    lines = capfd.readouterr().out.splitlines()
    assert [line[5:-4] for line in lines if line.startswith("test ")] == headings
    cases = ElementTree.parse("report.xml").iter("testcase")
    assert [(case.get("classname"), case.get("name")) for case in cases] == [
        (heading.split()[0], 'test "works"') for heading in headings
    ]


@pytest.mark.parametrize(
    ("call", "helpers", "code", "message"),
    [
        ("Given.ann()", "on ann() {}", "E445", "'Given.ann' is a test helper"),
        ("ann()", "on ann() {}", "E445", "'ann' is a test helper"),
        ("later ann()", "on ann() {}", "E445", "'ann' is a test helper"),
        ("", "on a() { assert true  later go() }", "E446", "cannot use `assert`: its `later`"),
        ("", "on a() { assert true } on b() [bounded] { a() }", "E446", "'b' cannot call `a`"),
        ("", "on a() { assert true } on b() { later a() }", "E446", "'b' cannot enqueue `a`"),
        (
            "",
            'on a() { as_user(()) } property "p" forall x: Int in 0..1 ensures a()',
            "E446",
            "only as part of a test",
        ),
        ("", "on a() { PORT = 1 }", "E055", "'PORT' is not a setting"),
        ("assert true", "", "E040", "assert"),
    ],
)
def test_a_misused_helper_is_an_error(project, call, helpers, code, message):
    main = f"cell App {{ on go() {{ {call} }} }}"
    [error] = project(main, fixtures=f"cell test Given {{ {helpers} }}").diagnostics
    assert error.code == code
    assert message in error.message


def test_a_package_has_no_helpers(project, capfd):
    def build(call):
        helpers = 'cell test Given { on secret_seed() { 1 } } test "t" { secret_seed() }'
        project(f'cell App {{ on go() [GET "/", public] {{ {call} }} }} {helpers}')
        return build_package("main.cell", "dist", None, shared=True, force=False)

    assert build("secret_seed()") == 0  # as in released versions
    assert "is a test helper" in capfd.readouterr().err
    assert any("def secret_seed" in path.read_text("utf-8") for path in Path("dist").rglob("*.py"))
    assert build("1") == 0
    code = "".join(path.read_text("utf-8") for path in Path("dist").rglob("*.py"))
    assert "def go" in code
    assert "secret_seed" not in code


@pytest.mark.parametrize("name", ["Given", "two_notes", "count_is"])
def test_the_editor_finds_the_declaration(project, name):
    index = build_symbol_index(project(fixtures=FIXTURES, notes=SHARED).program)
    declaration = index.declaration(index.at("tests/notes.cell", SHARED.index(name)).symbol)
    assert declaration.source.path == "tests/fixtures.cell"
    assert declaration.start == FIXTURES.index(name)


@pytest.mark.parametrize(
    ("first", "other_call", "is_warned"),
    [("", "Given.seen()", True), ("", "seen()", False), ('as_user("a")', "Given.seen()", False)],
)
def test_a_helper_that_another_call_frees_from_policies_gets_a_warning(
    project, first, other_call, is_warned
):
    tests = f"""cell test Given {{
        on seen() -> Int {{ {first} notes.len }}
        test "bare" {{ assert seen() == 0 }}
        test "other" {{ assert {other_call} == 0 }}
    }}"""
    codes = [diagnostic.code for diagnostic in check(project(notes=tests).program, Manifest())]
    assert ("W447" in codes) == is_warned


def test_a_helper_that_a_transaction_calls_keeps_its_policies(project):
    tests = """cell test Given {
        on inner() -> Int { notes.len }
        on outer() -> Int { inner() }
        test "bare" { as_user("ann")  add()  as_user("bob")  assert outer() == 0 }
        test "qualified" { assert Given.inner() == 0 }
    }"""
    project(notes=tests)
    assert cell_tests.test_program(CellTestOptions("main.cell")) == 0
