"""Handler selection in `soma run`: a guess never writes or sends anything."""

from pathlib import Path

import pytest

from somac.cli import run_command

SHOP = """
cell Shop {
    memory { orders: Map<String, Int> [persistent] }
    on clear() { for k in orders.keys { orders.delete(k) } "all gone" }
    on cancel(id: String) { orders.delete(id) "cancelled {id}" }
    on add(id: String) { orders.set(id, 1) }
    on orders_of(id: String) { orders.get(id) }
    on names() { orders.keys }
}
"""
INTERIOR = """
cell Shop {
    memory { visits: Map<String, Int> [persistent] }
    on names() { visits.keys }
    on visit(who: String) { visits.set(who, 1) who }
    interior {
        cell Till {
            face { signal sell(what: String, n: Int)  signal rolls() }
            memory { sold: Map<String, Int> [persistent] }
            on sell(what: String, n: Int) {
                sold.set(what, (sold.get(what) ?? 0) + n)
                sold.get(what)
            }
            on rolls() { random(1000000) }
        }
    }
}
"""
KINDS = """
cell Main {
    on text(a: String) { "{type_of(a)} {a}" }
    on whole(a: Int) { "{type_of(a)} {a}" }
    on maps(a: Map<String, Int>) { "{type_of(a)} {a}" }
    on lists(a: List<Int>) { "{type_of(a)} {a}" }
    on any_kind(a: Any) { "{type_of(a)} {a}" }
    on total(a: List<Int>) {
        let sum = 0
        for i in range(0, len(a)) { sum = sum + a[i] }
        return sum
    }
}
"""


class Shell:
    """`soma run app.cell …` in one folder."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder = folder
        self._capsys = capsys

    def write(self, source: str) -> None:
        (self.folder / "app.cell").write_text(source, "utf-8")

    def __call__(self, *words: str) -> tuple[int, str, list[str]]:
        """Return the exit code, stdout and the lines of stderr."""
        self._capsys.readouterr()
        code = run_command(["run", "app.cell", *words])
        out, err = self._capsys.readouterr()
        return code, out, err.splitlines()

    def files(self) -> list[str]:
        return sorted(path.name for path in self.folder.iterdir())


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path.with_name(f"{tmp_path.name}-cache")))
    return Shell(tmp_path, capsys)


LISTED = "  = hint: cell 'Shop' handles clear(), cancel(id), add(id), orders_of(id), names()"
NAMELESS = "error: specify a handler: only `run` or a read-only handler is called by default"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), NAMELESS),
        (("5",), NAMELESS),
        (("true",), NAMELESS),
        (("lst",), "error: no handler 'lst'"),
        (("nams",), "error: no handler 'nams' (did you mean 'names'?)"),
        (("ad", "K1"), "error: no handler 'ad' (did you mean 'add'?)"),
        (("K1",), "error: no handler 'K1'"),
    ],
)
def test_a_handler_that_may_write_is_never_guessed(run, words, message) -> None:
    run.write(SHOP)
    assert run(*words) == (2, "", [message, LISTED])
    assert run.files() == ["app.cell"]


@pytest.mark.slow
def test_the_named_handler_is_called(run) -> None:
    run.write(SHOP)
    assert run("add", "K1") == (0, "null\n", [])
    assert run("K2", "--signal", "add") == (0, "null\n", [])
    assert run("names")[1] == '["K1", "K2"]\n'
    assert run()[0] == run("nams")[0] == 2
    assert run("names")[1] == '["K1", "K2"]\n'
    assert run("clear") == (0, "all gone\n", [])


def test_invalid_calls_do_not_open_the_database(run) -> None:
    run.write(SHOP)
    arity = "error: clear() expected 0 arguments, got 1"
    assert run("clear", "now") == (1, "", [arity, LISTED])
    unknown = "error: no handler found for signal 'nams' in cell 'Shop'"
    meant = "  = hint: did you mean 'names'?"
    assert run("--signal", "nams") == (1, "", [unknown, meant, LISTED])
    assert run.files() == ["app.cell"]


def test_call_fails_if_no_handler_matches_the_argument_count(run) -> None:
    run.write("cell Shop { on add(id: String) { next_id() } }")
    listed = "  = hint: cell 'Shop' handles add(id)"
    assert run() == run("1", "2") == (1, "", [NAMELESS, listed])
    assert run("1") == (2, "", [NAMELESS, listed])
    assert run("one", "2") == (2, "", ["error: no handler 'one'", listed])


def test_run_is_the_default_even_if_it_writes(run) -> None:
    run.write(SHOP.replace("on add(", "on run("))
    assert run("K1") == (0, "null\n", [])  # and not `cancel`, which is declared first
    assert run("names")[1] == '["K1"]\n'


def test_unexpected_argument_suggests_a_handler(run) -> None:
    run.write("cell Main { on run() { 1 } on total(n: Int) { n } }")
    code, out, err = run("totl")
    assert (code, out) == (1, "")
    assert err == [
        "error: run() expected 0 arguments, got 1",
        "  = hint: did you mean 'total'?",
        "  = hint: cell 'Main' handles run(), total(n)",
    ]


def test_read_only_handler_can_be_the_default(run) -> None:
    run.write(SHOP.replace("on clear()", "on count_all() { orders.len } on clear()"))
    assert run() == (0, "0\n", [])
    run.write("cell Main { on greet(name: String) { print(name) idiv(now_ms(), 1000) > 0 } }")
    assert run("007") == (0, "007\ntrue\n", [])


def test_all_cells_are_listed(run) -> None:
    run.write("cell A { on a() { next_id() } } cell B { on b(x: Int) { x } } cell type T { }")
    assert run("c")[2][1:] == ["  = hint: cell 'A' handles a()", "  = hint: cell 'B' handles b(x)"]


# --- programs with an interior -------------------------------------------------------------------


@pytest.mark.slow
def test_a_named_handler_of_a_program_with_an_interior_is_called(run) -> None:
    run.write(INTERIOR)
    assert run("visit", "7") == (0, "7\n", [])
    assert run("names") == run("--signal", "names") == (0, '["7"]\n', [])
    assert run("sell", "tea", "2") == (0, "2\n", [])
    assert run("cake", "3", "--signal", "sell") == (0, "3\n", [])


def test_a_typo_in_a_program_with_an_interior(run) -> None:
    run.write(INTERIOR)
    code, out, err = run("sel", "tea", "2")
    assert (code, out, err[0]) == (2, "", "error: no handler 'sel' (did you mean 'sell'?)")
    assert err[1:] == [
        "  = hint: cell 'Shop' handles names(), visit(who)",
        "  = hint: cell 'Shop.Till' handles sell(what, n), rolls()",
    ]
    code, out, err = run("--signal", "sel")
    assert (code, out) == (1, "")
    assert err[0] == "error: no handler found for signal 'sel' in cell 'Shop'"
    assert run.files() == ["app.cell"]


# --- arguments -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("handler", "word", "said"),
    [
        ("text", "007", "String 007"),
        ("text", "true", "String true"),
        ("text", '{"a": 1}', 'String {"a": 1}'),
        ("whole", "007", "Int 7"),
        ("whole", "12345678901234567890", "BigInt 12345678901234567890"),
        ("maps", '{"b": 1, "a": 2}', 'Map {"a": 2, "b": 1}'),
        ("lists", " [1, 2]", "List [1, 2]"),
        ("any_kind", "007", "Int 7"),
        ("any_kind", "[1]", "String [1]"),
        ("total", "[1, 2, 3]", "6"),
    ],
)
def test_arguments_have_the_declared_types(run, handler, word, said) -> None:
    run.write(KINDS)
    assert run(handler, word) == (0, f"{said}\n", [])


@pytest.mark.parametrize(
    ("handler", "word"),
    [
        ("whole", "2.5"),
        ("whole", "many"),
        ("maps", '{"a": [2]}'),
        ("maps", "plain"),
        ("lists", "[1, 2.5]"),
    ],
)
def test_an_argument_of_another_type_is_rejected(run, handler, word) -> None:
    run.write(KINDS)
    code, out, err = run(handler, word)
    assert (code, out) == (2, "")
    assert "expected " in err[0]


def test_truncated_json_is_rejected(run) -> None:
    run.write(KINDS)
    code, out, err = run("maps", '{"a": 1,')
    assert (code, out) == (2, "")
    assert (
        err[0]
        == """error: maps() takes a Map as 'a', but the argument is not valid JSON: {"a": 1,"""
    )
    assert "column" in err[1]
    assert run.files() == ["app.cell"]


ORDERS = """
cell type Order { id: String  amount: Int  note: String? }
cell Shop {
    memory { orders: Map<String, Order> [persistent]  paid: Map<String, Float> }
    on add(order: Order, times: Int = 2) { orders.set(order.id, order) [order, times] }
    on pay(id: String, sum: Float) { paid.set(id, sum) sum }
    on note_of(order: Order) { order.note }
}
"""


def test_stored_values_match_their_type(run) -> None:
    run.write(ORDERS)
    order = '{"amount": 5, "id": "7"}'
    assert run("add", order)[:2] == (0, '[{"id": "7", "amount": 5, "note": null}, 2]\n')
    assert run("pay", "007", "5")[:2] == (0, "5.0\n")
    assert run("note_of", order)[:2] == (0, "null\n")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("add", '{"id": "a", "amout": 5}'), "add(): order.amout: expected a field of Order"),
        (
            ("add", "{}", "x"),
            "add(): order.id: expected String, got nothing;"
            ' order.amount: expected Int, got nothing; times: expected Int, got "x"',
        ),
        (("note_of", "x"), 'note_of(): order: expected Order, got "x"'),
        (("pay", "a", "much"), 'pay(): sum: expected Float, got "much"'),
    ],
)
def test_invalid_input_is_rejected_before_anything_runs(run, words, message) -> None:
    run.write(ORDERS)
    code, out, err = run(*words)
    assert (code, out) == (2, "")
    assert err[0].startswith(f"error: {message}")
    assert run.files() == ["app.cell"]
