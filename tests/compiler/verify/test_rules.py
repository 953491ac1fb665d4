"""Rules over data: real bugs are found, and correct programs pass."""

from pathlib import Path

import pytest

from somac.load import load
from somac.manifest import load_manifest
from somac.verify.search import ExplorationResult, SearchBudget, explore
from somac.verify.search.counterexamples.pytest_emitter import emitted_tests

CASES = Path(__file__).parent / "rules"
NAMES = sorted(folder.name for folder in CASES.iterdir())


def explored(path: Path, budget: SearchBudget) -> ExplorationResult:
    program = load(path).program
    assert program is not None
    manifest, wrong = load_manifest(path)
    assert not wrong
    return explore(program, manifest, budget)


def test_the_corpus_is_not_empty() -> None:
    assert len(NAMES) >= 15


@pytest.mark.parametrize("name", NAMES)
def test_a_data_bug_is_reported_with_its_calls(name: str) -> None:
    found = explored(CASES / name / "bug.cell", SearchBudget(seconds=4, query_share=0)).findings
    broken = [finding for finding in found if finding.status == "fail"]
    assert broken
    assert all(finding.calls or "not reached" in finding.sentence for finding in broken)


@pytest.mark.parametrize("name", NAMES)
def test_a_correct_program_has_no_findings(name: str) -> None:
    exploration = explored(CASES / name / "right.cell", SearchBudget(seconds=0.25))
    assert exploration.findings
    assert not [finding.sentence for finding in exploration.findings if finding.fails_strict]


def told(tmp_path: Path, text: str, budget: SearchBudget | None = None) -> list[str]:
    path = tmp_path / "app.cell"
    path.write_text(text)
    found = explored(path, budget or SearchBudget(seconds=1)).findings
    return [f"{finding.status} {finding.prop}: {finding.sentence}" for finding in found]


@pytest.mark.slow
@pytest.mark.parametrize("declared", ["Any", "Map", "String", "Bytes"])
def test_a_bug_behind_a_typed_from_json_is_found(tmp_path: Path, declared: str) -> None:
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    text = """cell type Size { variants { Small = "s", Large = "l" } }
    cell type Item [camel_case] { box_size: Size, price: Decimal }
    cell Shop {
        memory { items: Map<Int, Item> [persistent] }
        rule "small" for item in items { item.box_size == Small }
        on add(payload: TYPE [body]) [POST "/"] { items.set(1, from_json(payload, Item)) }
    }"""
    lines = told(tmp_path, text.replace("TYPE", declared))
    assert any(line.startswith("fail") and "small" in line for line in lines), lines


SWITCH = """cell Switch {
    memory { lit: Map<String, Bool> [persistent] }
    rule "%s" %s
    on flip(id: String) { lit.set(id, lit.get(id) != true) }
}"""


@pytest.mark.slow
def test_an_exhausted_state_space_is_reported(tmp_path: Path) -> None:
    [line] = told(tmp_path, SWITCH % ("never both", "lit.get(_id) != () || !lit.has(_id)"))
    assert "any number of steps reaches, with ids a, b, c and d, sampled values;" in line


def test_search_bounds_are_reported(tmp_path: Path) -> None:
    text = """cell Counter {
        memory { counts: Map<String, Int> [persistent] }
        rule "it counts up" (counts.get(_id) ?? 0) >= 0
        on add(id: String) { counts.set(id, (counts.get(id) ?? 0) + 1) }
    }"""
    [line] = told(tmp_path, text, SearchBudget(seconds=60, states=100))
    assert "proved" not in line
    assert line.startswith("pass it counts up: no violation in all ")
    assert "steps reach" in line
    assert line.endswith("with ids a and b, sampled values; committed 1 of 1 writing handler")


def test_a_rule_that_cannot_be_evaluated_does_not_hold(tmp_path: Path) -> None:
    [line] = told(tmp_path, SWITCH % ("sums", "lit.get(_id) + 1 > 0"))
    assert line.startswith("fail sums: the rule raises an error for a: ")


def test_invariant_violations_are_found(tmp_path: Path) -> None:
    text = """cell Stock {
        memory { stock: Map<String, Int> [persistent]  invariant stock.get(_key) >= 0 }
        on add(sku: String) { stock.set(sku, 1) }
        on take(sku: String) { require stock.get(sku) != () else 404 "unknown"
            stock.set(sku, stock.get(sku) - 1) }
    }"""
    [line] = told(tmp_path, text)
    assert line.startswith('warning : `take("a")` can be rejected: memory invariant violated')


def test_division_by_zero_is_found(tmp_path: Path) -> None:
    text = """cell Scores {
        memory { sums: Map<String, Int> [persistent]  counts: Map<String, Int> [persistent] }
        on open(id: String) { sums.set(id, 0)  counts.set(id, 0) }
        on rate(id: String, stars: Int) {
            require sums.get(id) != () else 404 "unknown"
            sums.set(id, sums.get(id) + stars)
            counts.set(id, counts.get(id) + 1)
        }
        on close(id: String) {
            require sums.get(id) != () else 404 "unknown"
            sums.set(id, idiv(sums.get(id), counts.get(id)))
        }
    }"""
    [line] = told(tmp_path, text)
    assert line.startswith('warning : `close("a")` can fail with a runtime error')


def test_exploration_suppresses_output_and_requests(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = """cell Loud {
        memory { said: Map<String, Bool> [persistent] }
        rule "quiet" said.get(_id) == ()
        on say(id: String) {
            print("hello")
            let answer = http_request("GET", "http://127.0.0.1:9/never")
            if answer.error != () { said.set(id, true) }
        }
    }"""
    [line] = told(tmp_path, text)
    assert line == "fail quiet: the rule is false for a after one step"
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize(
    "name",
    [
        "refunds",
        "late-payment",
        "coupon",
        "unheard-failure",
        "shipped",
        "two-tills",
        "claimed-twice",
    ],
)
def test_an_emitted_test_fails_until_the_program_is_fixed(name: str, tmp_path: Path) -> None:
    source = CASES / name / "bug.cell"
    found = explored(source, SearchBudget(seconds=4, query_share=0)).findings
    [(file, text)] = emitted_tests(found, str(source)).items()
    assert file.startswith("test_data_")
    (tmp_path / file).write_text(text)
    exec(compile(text, tmp_path / file, "exec"), names := {"__file__": str(tmp_path / file)})
    with pytest.raises(AssertionError):
        names[file.removesuffix(".py")]()
    names["SOURCE"] = source.with_name("right.cell")
    names[file.removesuffix(".py")]()


@pytest.mark.slow
def test_a_nonterminating_call_times_out(tmp_path: Path, monkeypatch) -> None:
    # As in `soma verify`, no time slices: earlier tests may have begun them. A timer thread that
    # is starting still has its creator's id, and would receive the watchdog's exception.
    monkeypatch.setattr("somart.core.txn.preempt.start_timer", lambda: None)
    text = """cell Loop {
        memory { n: Map<String, Int> [persistent] }
        on go(id: String, by: Int) { let i = 0  while i < 10 { i += by }  n.set(id, i) }
    }"""
    [line] = told(tmp_path, text)
    assert '`go("a", 0)` can fail' in line
    assert line.endswith("timed out after 1 s")


def test_the_signed_in_user_is_reported(tmp_path: Path) -> None:
    text = """cell Notes {
        memory { owners: Map<String, String> [persistent] }
        memory { readers: Map<String, String> [persistent] }
        rule "all read their own" readers.get(_id) == () || readers.get(_id) == owners.get(_id)
        on write(id: String, req: Request) [user] {
            require owners.get(id) == () else 409 "there"
            owners.set(id, req.user)
        }
        on read(id: String, req: Request) [user] {
            require owners.get(id) != () else 404 "unknown"
            readers.set(id, req.user)
        }
    }"""
    path = tmp_path / "app.cell"
    path.write_text(text)
    [found] = explored(path, SearchBudget(seconds=2, query_share=0)).findings
    assert found.calls == (
        f"soma run --scratch --fresh --user a {path} write a",
        f"soma run --scratch --user b {path} read a",
    )


@pytest.mark.slow
def test_two_nodes_are_reported(tmp_path: Path) -> None:
    [found] = explored(CASES / "claimed-twice" / "bug.cell", SearchBudget(seconds=2)).findings
    assert [call.rpartition("  # ")[2] for call in found.calls] == ["on n1", "on n2"]
    [found] = explored(CASES / "claimed-twice" / "right.cell", SearchBudget(seconds=0.5)).findings
    assert found.status == "pass"


@pytest.mark.slow
def test_partial_exploration_does_not_pass(tmp_path: Path) -> None:
    text = SWITCH % ("never both", "lit.get(_id) != () || !lit.has(_id)")
    text = text[:-1] + '    on save(id: String) { write_file("never", id) }\n}'
    [line] = told(tmp_path, text)
    assert line.startswith("pass never both: no violation in samples of ")
    assert "proved" not in line
    assert not Path("never").exists()


WALLETS = """cell Wallets [user] {
    memory {
        wallets: Map<String, Int> [persistent]
        totals: Map<String, Int> [persistent, public]
    }
    policy "private" for (user, w) in wallets { user == caller.user }
    rule "r" %s
    on top_up(req: Request) [POST "/deposits"] {
        wallets.set(req.user, (wallets[req.user] ?? 0) + 1)
        totals.set("paid", (totals["paid"] ?? 0) + 1)
    }
}"""


@pytest.mark.parametrize(
    ("rule", "status"),
    [
        ('sum(wallets.values) == (totals["paid"] ?? 0)', "pass"),
        ("len(wallets.values) < 2", "fail"),
        ("for old -> new in totals { new == sum(wallets.values) }", "pass"),
    ],
)
def test_a_rule_sees_the_rows_that_policies_hide(tmp_path: Path, rule: str, status: str) -> None:
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    [line] = told(tmp_path, WALLETS % rule, SearchBudget(seconds=0.02))
    assert line.startswith(status)
