"""How `soma top` and `soma show` render a node's JSON."""

from typing import Any

import pytest

from somac.cli import run_command
from somac.cli.service_commands.top_and_show import entity_lines, state_lines

CALL = {"cell": "Shop", "rate": 12.06, "p50": 0.0004, "p99": 1.25, "refused": 3}
STATE: dict[str, Any] = {
    "program": "shop",
    "node": "n1",
    "now": 1_767_268_800_000,
    "verdict": {"level": "warn", "word": "Degraded", "text": "1 thing needs attention."},
    "attention": [
        {
            "kind": "stuck",
            "lifecycle": "order",
            "state": "paid",
            "count": 2,
            "since": None,
            "entities": [{"id": "4711"}, {"id": "4712"}],
        },
        {
            "kind": "errors",
            "cell": "Shop",
            "handler": "pay",
            "at": "app.cell:81",
            "count": 5,
            "since": None,
            "message": "division by zero",
        },
        {
            "kind": "call",
            "cell": "Shop",
            "handler": "bill",
            "count": 1,
            "since": None,
            "message": "no answer",
        },
        {"kind": "node", "node": "n2", "status": "dead", "since": None},
    ],
    "calls": [{**CALL, "handler": "add", "failed": 0}, {**CALL, "handler": "pay", "failed": 5}],
    "lifecycles": [{"cell": "Shop", "name": "order", "states": [{"name": "paid", "count": 1200}]}],
    "nodes": [{"id": "n1", "status": "alive"}, {"id": "n2", "status": "dead"}],
}


def test_control_characters_are_escaped():
    found = {"id": "\x1b[31mred", "cell": "A", "data": {"note": "a\nb\x9b"}}
    assert list(entity_lines(found)) == ["\\x1b[31mred in A", "  note = a\\nb\\x9b"]


def test_top_shows_health_and_alerts_first() -> None:
    _, verdict, *lines = "\n".join(state_lines(STATE)).split("\n")
    assert verdict == "Degraded: 1 thing needs attention."
    assert lines == [
        "",
        "needs attention",
        "  2 in order 'paid' for longer than usual, for some time: 4711, 4712",
        "  Shop.pay at app.cell:81: 5 errors, for some time: division by zero",
        "  job Shop.bill: 1 error, for some time: no answer",
        "  node n2: dead, for some time",
        "",
        "calls       per s     p50    p99  rejected  failed",
        "  Shop.pay   12.1  0.4 ms  1.2 s         3       5",
        "  Shop.add   12.1  0.4 ms  1.2 s         3       0",
        "",
        "Shop.order: paid 1,200",
        "",
        "nodes: n1 alive, n2 dead",
    ]


def test_an_entity_with_its_history() -> None:
    step = {"at": STATE["now"], "state": "paid", "handler": "Shop.pay", "by": "ann", "node": ""}
    found = {
        "id": "4711",
        "cell": "Shop",
        "lifecycle": "order",
        "state": "paid",
        "since": None,
        "may_go": ["sent"],
        "history": [step],
        "data": {"orders": "1"},
    }
    first, may_go, past, data = entity_lines(found)
    assert (first, may_go, data) == (
        "4711: order 'paid'",
        "  valid transitions: sent",
        "  orders = 1",
    )
    assert past.endswith("  paid  Shop.pay for ann")


def test_an_unreachable_node(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["top", "localhost:1"]) == 1
    assert "no response from localhost:1" in capsys.readouterr().err
