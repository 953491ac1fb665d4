"""The meaning of a lone file, test blocks and the limits of generated code."""

import pytest

from tests.support.programs import without_checker


@pytest.fixture
def on_main(soma_on, tmp_path, monkeypatch):
    """Return a function that runs a command on `main.cell`, after writing the given files."""
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))

    def run(command, text):
        handler = ["run"] if command == "run" else []
        done = soma_on(text, command, *handler, name="main.cell")
        return done._replace(out=done.out.strip())

    return run


def handler(body, more=""):
    return f"cell A {{ {more} on run() {{ {body} }} }}\n"


INVARIANT = "memory { n: Map<String, Any> invariant n.get(_key) >= 0 }"
TWO_CELLS = "cell B { on f() { 1 } }\ncell C { on f() { 2 } }\n"
TWO_SLOTS = "".join(f"cell {name} {{ memory {{ n: Map<String, Int> }} }}\n" for name in "BC")


@pytest.mark.parametrize(
    ("body", "result"),
    [
        ("let x = 7  x = x / 2  let y = 9  y /= 1 + 1  [x, y]", "[3.5, 4.5]"),
        ('from_json("[7, 7.5]") |> map(x => { x /= from_json("2")  x })', "[3.5, 3.75]"),
        ('"{first([1])}"', "1"),
    ],
)
def test_division_is_exact_and_every_builtin_is_interpolated(on_main, body, result):
    assert on_main("run", handler(body))[:2] == (0, result)


FAILING = {
    "negation": handler('let a = true  require !a && false else "No"  1'),
    "unknown name in a string": handler('"{who}" + """{who}"""'),
    "invariant that raises": handler('n.set("a", "text")  1', INVARIANT),
    "ambiguous call": handler("f()") + TWO_CELLS,
}


@pytest.mark.parametrize("text", FAILING.values(), ids=FAILING)
def test_a_trap_gives_no_result(on_main, text):
    assert on_main("run", text)[:2] == (1, "")


def test_an_ambiguous_slot_is_an_error(on_main):
    done = on_main("check", handler("n.len") + TWO_SLOTS)
    assert done.code == 1
    assert "slot 'n' is ambiguous" in done.output


SHOP = """cell Shop {
    memory { orders: Map<String, String> [persistent]  sent: List<String> [persistent] }
    on place(req: Request, id: String) [user] { orders.set(id, req.user ?? "")
        later mail(id) [in 1h] }
    on mail(id: String) { sent.append(id) }
    on wipe() [role(admin)] { each 2 id in orders.keys { orders.delete(id) } }
    every 1d { sent.append("daily") }
}
test "callers" {
    assert starts_with(try { place("a") }.error ?? "", "401")
    as_user("ann")
    place("a")
    assert orders["a"] == "ann"
    assert starts_with(try { wipe() }.error ?? "", "403")
    as_user("root", ["admin"])
    wipe()
    for id in ["a"] { assert !orders.has(id) }
}
test "clock" {
    as_user("ann")
    place("b")
    let start = now_ms()
    advance_clock(59min)
    assert sent.len == 0
    advance_clock(1d)
    assert [sent.list, now_ms() - start] == [["b", "daily"], 1d + 59min]
}
test "fresh memory" {
    assert orders.len == 1
}
"""


def test_test_blocks_have_a_caller_a_clock_and_fresh_memory(on_main):
    code, report, details = on_main("test", SHOP)
    assert (code, report.splitlines()[1:4]) == (
        1,
        ['  ✓ test "callers"', '  ✓ test "clock"', '  ✗ test "fresh memory" — FAILED'],
    )
    assert "main.cell:29: assert orders.len == 1\n         left:  0\n" in details


GUARDED_ARMS = " ".join(f"x if x == {i} -> x" for i in range(120))


@pytest.mark.parametrize(
    ("body", "limit"),
    [
        ("for i in [1] { " * 22 + "print(1)" + " }" * 22, "20 loops"),
        ("try { " * 25 + "1" + " }" * 25, "20 loops"),
        ('from_json("1")' + ".b" * 300, "200 operations"),
        (
            "match 1 { " + GUARDED_ARMS + " _ -> 0 }",
            "100 branches",
        ),
    ],
    ids=["loops", "try", "fields", "guards"],
)
def test_python_nesting_limit_is_reported(on_main, body, limit):
    with without_checker():  # which rejects a long chain first, as too deep to be typed
        code, _, errors = on_main("run", handler(body))
    assert code == 1
    assert limit in errors
    assert "main.cell:1:" in errors
