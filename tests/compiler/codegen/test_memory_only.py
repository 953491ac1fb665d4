"""Which handlers are marked `memory_only`, so that the server can run them inline."""

import pytest

from somart import ProgramSpec
from tests.support.programs import compile_text

HEAD = "cell Store { memory { items: Map<String, Int> [persistent] } scale { replicas: 3 }\n"
BODIES = {
    'items.set("a", 1)': True,
    "for k in items.keys() { items.delete(k) }": True,
    "items.values() |> map(v => v + 1)": True,
    "_plain()": True,
    'delegate("Store", "_plain")': True,
    "emit told(1)": True,
    "sleep(5)": False,
    'items.set("a", http_request("GET", "http://localhost:1/"))': False,
    "_waits()": False,
    "items.keys() |> map(k => { sleep(1) k })": False,
    'delegate("Store", "_waits")': False,
    "emit rung(1)": False,
    "let f = x => { sleep(1) x } f(2) + items.len()": False,
}
REST = """
    on _plain() { items.get("a") ?? 0 }
    on _waits() { sleep(1) items.get("a") }
}
cell Ears { on told(n: Int) { n } on rung(n: Int) { sleep(n) } }
"""


def program(body: str) -> ProgramSpec:
    return compile_text(f"{HEAD} on run() {{ {body} }}{REST}")


@pytest.mark.parametrize("body", BODIES)
def test_only_handlers_without_external_effects_are_memory_only(body: str) -> None:
    handlers = program(body).cells[0].soma_handlers
    assert handlers["run"].memory_only is (BODIES[body] and handlers["run"].is_async)
    assert handlers["_plain"].memory_only
    assert not handlers["_waits"].memory_only
