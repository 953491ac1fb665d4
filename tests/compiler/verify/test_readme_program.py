"""The README's program with two more bugs, repaired with the advice that `soma verify` prints."""

import re

import pytest

from somac.cli.verify_commands.verify import Wanted, verify_files
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

README = (ROOT / "README.md").read_text("utf-8")
SHOP = re.search(r"```soma shop.cell\n(.*?)```", README, re.DOTALL)[1]
# Anybody can join the staff, who see all orders, and the list of orders has no bound.
PROGRAM = (
    SHOP.replace("Map<Int, Order>", "Map<Int, Order>\n staff: Map<String, Bool> [public]")
    .replace("== caller.user", "== caller.user || staff.has(caller.user)")
    .replace(
        'show(id: Int) -> Order? [GET "/orders/{id}", user] { orders[id] }',
        'history() -> List<Order> [GET "/orders", user] { orders.values }\n'
        '    on hire(name: String) [POST "/staff", user] { staff.set(name, true) }',
    )
)


@pytest.fixture
def verified(tmp_path, capsys):
    def run(source, **options):
        (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
        (tmp_path / "shop.cell").write_text(source)
        code = verify_files([str(tmp_path / "shop.cell")], Wanted(**options))
        return code, " ".join("".join(capsys.readouterr()).split())

    return run


def test_following_the_report_ends_proved_and_bounded(verified):
    code, report = verified(PROGRAM)
    assert code == 1

    policy = re.search(r"such as `(policy .*?)`", report)[1].replace("SLOT", "staff")
    source = PROGRAM.replace("    on buy", f"    {policy}\n    on buy")

    assert report.count("shop.cell refund 1 1") == 2  # the second refund ignores the first
    source = source.replace("require amount", "require order.refunded + amount")

    assert "Shop.history grows" in report
    stages, parameter = re.search(r"as in `(\|> .*?)` with `(.*?)`", report).groups()
    source = source.replace("history()", f"history({parameter})")
    source = source.replace("orders.values", f"orders.values {stages.replace('FIELD', 'owner')}")

    code, report = verified(source, strict=True)
    assert code == 0, report
    assert "✓ 1 proved, 2 enforced; 0 warnings" in report
    assert "all 4 handlers are bounded" in report


def test_a_program_that_does_not_compile_fails_with_its_diagnostic(verified):
    for options in ({}, {}, {"as_json": True}, {"full": True}):  # once more, for the cache
        code, report = verified("cell A { on f() { missing } }", **options)
        assert (code, "shop.cell:1" in report) == (1, True)
        assert '"passed": true' not in report


def test_a_checked_rule_has_its_own_mark(verified):
    _, report = verified("""cell A {
        memory { squares: Map<String, Float> [persistent] }
        rule "natural" for x in squares { x >= 0.0 }
        on put(x: Float) [POST "/"] { squares.set("a", x * x) }
    }""")
    assert "~ natural" in report
    assert "✓ natural" not in report
    assert "(checked)" in report
