"""A state machine with a guard, an effect, state timeouts and a query by state."""

import json

from tests.system.model.features.base import KEYS, OVERDUE_MS, Feature, Rejected, expect, operation

STATES = ("idle", "busy", "done")


class StateMachine(Feature):
    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.edges = [("idle", "busy"), ("busy", "done"), ("done", "idle")]
        self.edges += rng.sample([("busy", "idle"), ("busy", "busy"), ("done", "busy")], 2)
        self.timeouts = {}
        if backend.timed:
            self.timeouts = {state: rng.choice([700, 2000]) for state in ("busy", "done")}
        self.states, self.rows = {}, {}
        self.due = {}
        """The time at which the timeout of each entity's current state is due, until it runs."""

    def declarations(self, event):
        extras = {
            ("busy", "done"): " { guard { ($.get(_id) ?? {}).weight != 1 } }",
            ("done", "idle"): " { effect { $.delete(_id) } }",
        }
        edges = "\n".join(f"{a} -> {b}{extras.get((a, b), '')}" for a, b in self.edges)
        timeouts = "".join(
            f"\nafter {delay}ms in {state} {{ {event('timeout', k='_id', v=STATES.index(state))} }}"
            for state, delay in self.timeouts.items()
        )
        return f"""memory {{ $: Map<String, Map> [persistent] }}
            state $_life {{\ninitial: idle\n{edges}\n}}
            on _$_state(i: Int) {{ ["idle", "busy", "done"][i % 3] }}{timeouts}"""

    def state(self, key):
        return self.states.get(key, "idle")

    def transition(self, call, target):
        edge = self.state(call.k), target
        if edge not in self.edges or (edge == ("busy", "done") and self.rows.get(call.k) == 1):
            raise Rejected
        if edge == ("done", "idle"):
            self.rows.pop(call.k, None)
        self.states[call.k] = target
        self.due.pop(call.k, None)
        if target in self.timeouts:
            self.due[call.k] = call.now + self.timeouts[target]
        return edge[0]

    @operation('transition(k, "busy").from', writes=True, may_fail=True)
    def start(self, call):
        return self.transition(call, "busy")

    @operation("transition(k, _$_state(v)).from", writes=True, may_fail=True)
    def move(self, call):
        return self.transition(call, STATES[call.v % 3])

    @operation("$.set(k, { id: k, weight: v })", writes=True)
    def register(self, call):
        self.rows[call.k] = call.v

    @operation("forget(k)", writes=True)
    def forget(self, call):
        self.due.pop(call.k, None)
        return self.states.pop(call.k, None) is not None

    @operation("get_status(k)")
    def status(self, call):
        return self.state(call.k)

    @operation('$.values |> filter(r => get_status(r.id) == "busy") |> map(r => r.id)')
    def busy(self, call):
        return sorted(key for key in self.rows if self.state(key) == "busy")

    @operation(f"[$.keys, {json.dumps(KEYS)} |> map(key => get_status(key))]")
    def contents(self, call):
        return [sorted(self.rows), [self.state(key) for key in KEYS]]

    def on_timeout(self, call):
        state, due = self.state(call.k), self.due.pop(call.k, None)
        expect(state == STATES[call.v], f"timeout: it ran for {call.k}, which is {state}")
        expect(due is not None, f"timeout: it ran twice for {call.k}")
        expect(due <= call.now, f"timeout: it ran {due - call.now} ms early for {call.k}")

    def check_end(self, now, tables):
        overdue = [key for key, due in self.due.items() if due + OVERDUE_MS < now]
        expect(not overdue, f"timeout: it never ran for {overdue}")
