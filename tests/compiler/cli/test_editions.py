"""Editions, the upgrade by `soma fix`, test blocks and the limits of generated code."""

from pathlib import Path

import pytest

PLAIN = '[package]\nname = "app"\n'
EDITION = PLAIN + 'edition = "2027"\n'


@pytest.fixture
def on_main(soma_on, tmp_path, monkeypatch):
    """Return a function that runs a command on `main.cell`, after writing the given files."""
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))

    def run(command, text=None, manifest=None):
        handler = ["run"] if command == "run" else []
        done = soma_on(text, command, *handler, manifest=manifest, name="main.cell")
        return done._replace(out=done.out.strip())

    return run


def handler(body, more=""):
    return f"cell A {{ {more} on run() {{ {body} }} }}\n"


INVARIANT = "memory { n: Map<String, Any> invariant n.get(_key) >= 0 }"
TWO_CELLS = "cell B { on f() { 1 } }\ncell C { on f() { 2 } }\n"
TRAPS = {
    "division": (
        handler("let x = 7  x = x / 2  let y = 9  y /= 1 + 1  [x, y]"),
        "[3, 4]",
        "[3.5, 4.5]",
    ),
    "untyped division": (
        handler('from_json("[7, 7.5]") |> map(x => { x /= from_json("2")  x })'),
        "[3, 3.75]",
        "[3.5, 3.75]",
    ),
    "negation": (handler("let a = true  require !a && false else No  1"), "1", None),
    "interpolation": (handler('"{who}" + """{who}"""'), "{who}{who}", None),
    "new builtin": (handler('"{first([1])}"'), "{first([1])}", "1"),
    "invariant": (handler('n.set("a", "text")  1', INVARIANT), "1", None),
    "ambiguous call": (handler("f()") + TWO_CELLS, "1", None),
}


@pytest.mark.parametrize(("text", "before", "after"), TRAPS.values(), ids=TRAPS)
def test_an_edition_removes_a_trap_and_fix_keeps_the_meaning(on_main, text, before, after):
    assert on_main("run", text, EDITION)[:2] == ((1, "") if after is None else (0, after))
    code, _, warnings = on_main("check", text, PLAIN)
    assert code == 0
    assert "warning" in warnings
    assert on_main("run")[:2] == (0, before)
    assert on_main("fix")[0] == 0
    assert 'edition = "2028"' in Path("soma.toml").read_text()
    assert on_main("check")[0] == 0
    assert on_main("run")[:2] == (0, before)


def test_fix_changes_nothing_if_the_edition_would_reject_the_program(on_main):
    slots = "".join(f"cell {name} {{ memory {{ n: Map<String, Int> }} }}\n" for name in "BC")
    text = handler("let x = 7  x /= 2  n.len") + slots
    assert "slot 'n' is ambiguous" in on_main("fix", text, PLAIN)[2]
    assert (Path("main.cell").read_text(), Path("soma.toml").read_text()) == (text, PLAIN)
    assert on_main("check", text, EDITION)[0] == 1


def test_an_unknown_edition_is_rejected(on_main):
    code, _, errors = on_main("run", handler("1"), PLAIN + 'edition = "2099"\n')
    assert code == 1
    assert "unknown edition '2099'" in errors


SHOP = """cell Shop {
    memory { orders: Map<String, String> [persistent]  sent: List<String> [persistent] }
    on place(req: Request, id: String) [user] { orders.set(id, req.user ?? "")
        later mail(id) [in 1h] }
    on mail(id: String) { sent.push(id) }
    on wipe() [role(admin)] { each 2 id in orders.keys { orders.delete(id) } }
    every 1d { sent.push("daily") }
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
    code, report, details = on_main("test", SHOP, EDITION)
    assert (code, report.splitlines()[1:4]) == (
        1,
        ['  ✓ test "callers"', '  ✓ test "clock"', '  ✗ test "fresh memory" — FAILED'],
    )
    assert "main.cell:29: assert orders.len == 1\n         left:  0\n" in details


@pytest.mark.parametrize(
    ("body", "limit"),
    [
        ("for i in [1] { " * 22 + "print(1)" + " }" * 22, "20 loops"),
        ("try { " * 25 + "1" + " }" * 25, "20 loops"),
        ('from_json("1")' + ".b" * 300, "200 operations"),
        ("match 1 { " + " ".join(f"x if x == {i} -> x" for i in range(120)) + " }", "100 branches"),
    ],
    ids=["loops", "try", "fields", "guards"],
)
def test_python_nesting_limit_is_reported(on_main, body, limit):
    code, _, errors = on_main("run", handler(body))
    assert code == 1
    assert limit in errors
    assert "main.cell:1:" in errors
