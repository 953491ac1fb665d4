"""What a newcomer writes first either works without a warning, or gets advice that applies."""

import json

import pytest

MANIFEST = '[package]\nname = "app"\n'
NUMBERS = "cell A { memory { ns: List<Int> } on run() { ns.append(3)  ns.append(4)\n%s } }"


@pytest.fixture
def problems(soma_on):
    def check(program):
        report = json.loads(soma_on(program, "check", "--json", manifest=MANIFEST).out)
        return report["errors"] + report["warnings"]

    return check


@pytest.fixture
def output(soma_on, problems):
    def run(program):
        assert problems(program) == []
        return soma_on(program, "run").out.strip()

    return run


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("ns", "[3, 4]"),
        ("A.ns |> filter(x => x > 3)", "[4]"),
        ("let total = 0  for x in ns { total += x }  total", "7"),
        ("return [len(ns), ns.len, ns[0], ...ns]", "[2, 2, 3, 3, 4]"),
        ("let before = { ns }  ns.append(5)  before", '{"ns": [3, 4]}'),
        ('"{ns}"', "[3, 4]"),
        ('render("{ns}", "ns", len(ns))', "2"),
        ("let [ns, _] = [1, 2]  ns", "1"),
        ("let { ns } = { ns: 1 }  ns", "1"),
        ("let [_, ...ns] = [1, 2]  ns", "[2]"),
        ("match [{ ns: 1 }] { [{ ns }] -> ns  _ -> 0 }", "1"),
        ("zip([1], [2]) |> map((_, ns) => ns)", "[2]"),
    ],
)
def test_the_name_of_a_list_slot_gives_its_items_unless_it_has_another_meaning(
    body, expected, output
):
    assert output(NUMBERS % body) == expected


@pytest.mark.parametrize("body", ["push(ns, 5)", "ns |> push(5)"])
def test_pushing_to_a_list_slot_does_not_change_a_copy(body, problems):
    [problem] = problems(NUMBERS % body)
    assert "`ns.append(x)`" in problem["hint"]


@pytest.mark.parametrize(
    "handler",
    [
        "on f(date: DateTime) { date(date) }",
        'on f(date: DateTime) { date("2028-01-02") }',
        "on f(at: DateTime) { let date = at  date(date) }",
        "on f(at: DateTime) { first([at] |> map(date => date(date))) }",
    ],
)
def test_data_does_not_hide_a_builtin(handler, output):
    program = f'cell A {{ {handler} on run() {{ f(datetime("2028-01-02T03:00:00Z")) }} }}'
    assert output(program) == "2028-01-02"


def test_a_variable_that_hides_a_builtin_is_named_as_the_cause(problems):
    [problem] = problems("cell A { on f(at: Date) { let date = at  date(at) } }")
    assert problem["fix"] == "rename the variable 'date', which hides the builtin"


@pytest.mark.parametrize(
    "text", ['"{stars ?? "none"}"', 'markup("{stars ?? "none"}")', '"{stars ?? stars ?? "none"}"']
)
def test_an_interpolation_may_default_to_a_string(text, output):
    program = (
        f'cell A {{ on f(stars: Int?) {{ {text} }} on run() {{ [f(0), f(())] |> join(" ") }} }}'
    )
    assert output(program) == "0 none"


def test_a_default_that_is_computed_with_must_still_be_related(problems):
    program = 'cell A { on f(stars: Int?) { "{[stars ?? "none"]}" } }'
    assert [problem["code"] for problem in problems(program)] == ["A442"]


@pytest.mark.parametrize(
    ("caller", "codes"), [("{ a: 1 }", []), ("A.log(2)", []), ("log(2)", ["A304"])]
)
def test_a_route_may_have_the_name_of_a_builtin_that_nothing_calls(caller, codes, problems):
    program = f"""cell A {{
        on list() [GET "/"] {{ [] }}
        on map(x: Int, y: Int) [GET "/map"] {{ x + y }}
        on log(n: Int) [GET "/log"] {{ n }}
    }}
    cell B {{ on f() [GET "/f"] {{ {caller} }} }}"""
    assert [problem["code"] for problem in problems(program)] == codes


def test_the_hint_for_an_escape_in_a_pattern_matches_digits(problems, output):
    program = 'cell A { on run() { regex_test("12", %s) } }'
    [problem] = problems(program % r'"^\d+$"')
    assert output(program % problem["hint"].split("`")[1]) == "true"


def test_the_advice_for_a_scan_of_a_list_slot_ends_the_scan(problems):
    program = """cell type Entry { who: String }
    cell A {
        memory { entries: %s [persistent] }
        on f(who: String) [GET "/"] { entries.values |> filter(e => e.who == who) |> take(9) }
    }"""
    [problem] = problems(program % "List<Entry>")
    assert "in a Map slot" in problem["fix"]
    assert problems(program % "Map<Int, Entry>") == []
