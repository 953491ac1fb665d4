"""`soma verify --emit-tests DIR` for replica counterexamples, on two programs."""

import re
from pathlib import Path

import pytest

from somac.cli.replica_trace_replay import settle

TRADE = """\
cell Pricing {{
    memory {{ trades: Map<String, Map> [persistent] }}
    scale {{ replicas: 3  shard: trades  consistency: {level} }}
    state trade {{ initial: pending
        pending -> confirmed    confirmed -> executed    confirmed -> cancelled
        executed -> settled }}
    on confirm(id: String) {{ transition(id, "confirmed") }}
    on execute(id: String, price: Float) {{
        require price > 10.0 else "too cheap"
        transition(id, "executed")
    }}
    on cancel(why: String, id: String) {{ transition(id, "cancelled") }}
}}
"""
TOML = '[package]\nname = "app"\n[verify.after.executed]\nnever = ["cancelled"]\n'
EARLIER_TRANSITION = "initial: pending\n pending -> dropped"
EARLIER_HANDLER = 'on drop_trade(id: String) { transition(id, "dropped") }'
EXECUTE = [("execute", [["e"], [1.0, 11.0]])]
CANCEL = [("cancel", [["x"], ["e"]])]
STEM = [("pending", "confirmed", [("confirm", [["e"]])])]


@pytest.mark.slow
@pytest.mark.parametrize("level", ["eventual", "causal"])
def test_the_tests_fail_until_the_cell_is_strong(
    run_pytest, soma, cell, tmp_path: Path, level: str
) -> None:
    path = cell(TRADE.format(level=level))
    cell(TOML, "soma.toml")
    done = soma("verify", path, "--emit-tests", "found")
    assert done.code == 1
    tests = {path.name: path.read_text("utf-8") for path in (tmp_path / "found").iterdir()}
    (lost,) = [text for name, text in tests.items() if "acknowledged_transitions" in name]
    (stated,) = [text for name, text in tests.items() if "does_not_survive" in name]
    assert '("acknowledges", 1, "executed", 0, [("execute", [[ENTITY], ' in lost + stated
    assert ("causal=True" in lost) == (level == "causal")
    switching = [text for name, text in tests.items() if "client_that_switches" in name]
    assert switching
    assert all('("reads", ' in text for text in switching)
    # The edit moves each line, and adds a transition that the report shows in place of others.
    unrelated = TRADE.format(level=level).replace("initial: pending", EARLIER_TRANSITION)
    cell(unrelated.replace("    on confirm", f"    {EARLIER_HANDLER}\n    on confirm"))
    failing = run_pytest(tmp_path / "found").out
    assert f"{len(tests)} failed in" in failing
    assert "the replicas' states are [['confirmed', " in failing
    assert not re.search(r"^E +(?!Assertion)[\w.]+Error", failing, re.MULTILINE)
    cell(TRADE.format(level="strong"))
    assert f"{len(tests)} passed in" in run_pytest(tmp_path / "found").out


@pytest.mark.slow
def test_strong_consistency_has_no_counterexample(soma, cell, tmp_path: Path) -> None:
    path = cell(TRADE.format(level="strong"))
    cell(TOML, "soma.toml")
    done = soma("verify", path, "--emit-tests", "found")
    assert (done.code, list((tmp_path / "found").iterdir())) == (0, [])
    assert "tests: 0 written to found" in done.err


@pytest.mark.slow
def test_last_write_wins_in_any_delivery_order(tmp_path: Path) -> None:
    source = tmp_path / "app.cell"
    source.write_text(TRADE.format(level="eventual"), "utf-8")
    begin = ("acknowledges", 1, "executed", 1, EXECUTE), ("acknowledges", 2, "cancelled", 0, CANCEL)
    events = [*begin, ("receives", 1, 2), ("cut", 1), ("receives", 2, 1), ("receives", 2, 1)]
    shown = settle(source, "trade", "e", 2, STEM, events)
    apart, together = ["executed", "cancelled"], ["executed", "executed"]
    assert (
        shown
        == [["confirmed"] * 2, ["executed", "confirmed"], apart, apart, apart] + [together] * 2
    )


@pytest.mark.slow
def test_disconnected_replica_keeps_its_state(tmp_path: Path) -> None:
    source = tmp_path / "app.cell"
    source.write_text(TRADE.format(level="eventual"), "utf-8")
    events = [("acknowledges", 1, "executed", 0, EXECUTE), ("crashes", 1), ("rejoins", 1)]
    assert settle(source, "trade", "e", 2, STEM, events) == [
        ["confirmed", "confirmed"],
        ["executed", "confirmed"],
        ["(down)", "confirmed"],
        ["executed", "confirmed"],
    ]


@pytest.mark.slow
def test_causal_delivery_preserves_order(tmp_path: Path) -> None:
    source = tmp_path / "app.cell"
    source.write_text(TRADE.format(level="causal"), "utf-8")
    settled = ("acknowledges", 1, "settled", 0, [])
    events = [("acknowledges", 1, "executed", 0, EXECUTE), settled, ("receives", 2, 2)]
    assert settle(source, "trade", "e", 2, STEM, events)[-1] == ["settled", "settled"]
    with pytest.raises(ValueError, match="replica 2 received a write from 1 too early"):
        settle(source, "trade", "e", 2, STEM, events, causal=True)
