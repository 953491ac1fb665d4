"""Rules whose proof needs one source of lemmas, which no other test depends on."""

import pytest

from tests.compiler.prove.shop_rules import finding_on

pytestmark = pytest.mark.slow

PROGRAMS = {
    "the sign of the items of a List": """cell type Line { count: Int }
    cell type Cart { lines: List<Line> }
    cell Carts {
        memory { carts: Map<Int, Cart> [persistent]  sold: Map<Int, Int> [persistent] }
        rule "r" for n in sold { n >= 0 }
        on add(id: Int, count: Int) {
            require count > 0 else 422 "too few"
            carts.set(id, { lines: push(carts[id]?.lines ?? [], { count }) })
        }
        on buy(id: Int) { sold.set(id, (carts[id]?.lines ?? []) |> sum_by("count")) }
    }""",
    "a counter above a stated total": """cell type Event { id: Int, size: Int, sold: Int }
    cell type Ticket { event: Int }
    cell Events {
        memory { events: Map<Int, Event> [persistent]  tickets: Map<Int, Ticket> [persistent] }
        rule "r" for e in events { len(tickets.values |> filter(t => t.event == e.id)) <= e.size }
        on open(size: Int [ge(0)]) { let id = next_id()  events.set(id, { id, size, sold: 0 }) }
        on sell(event: Int) {
            let e = events[event] ?? fail(404, "no such event")
            require e.sold < e.size else 409 "sold out"
            events.set(event, { ...e, sold: e.sold + 1 })
            tickets.set(next_id(), { event })
        }
        on void(id: Int) { tickets.delete(id) }
    }""",
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_rule_is_proved_from(name):
    assert finding_on(PROGRAMS[name]).verdict == "proved"
