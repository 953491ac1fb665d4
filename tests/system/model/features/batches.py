"""`each` over the rows of a slot that others edit meanwhile, in a handler and in a timer."""

from dataclasses import dataclass

from tests.system.model.features.base import OVERDUE_MS, Feature, expect, operation

REJECTED = 100
"""The count of the rows for which a timer's item fails."""


@dataclass
class Run:
    began: int
    scheduled: bool
    remaining: set
    """The keys that it must still visit: those that have existed ever since it began."""
    failing: set
    """The keys whose item may have failed. A timer's run goes on after them, but has no end."""
    last: str = ""


class Backfill(Feature):
    handlers = ("$_backfill",)

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.size = rng.choice([1, 2])
        self.sleep = rng.choice([0, 150]) if backend.timed else 0
        self.timed = backend.timed and rng.random() < 0.6
        self.rows, self.runs = {}, {}

    def steps(self, event, scheduled):
        return f"""{event("begin", n="n", v=int(scheduled), own_operations=False)}
            each {self.size} row in $.values {{
            {f"sleep({self.sleep}ms)" if self.sleep else ""}
            {f'require row.count != {REJECTED} else "rejected"' if scheduled else ""}
            $.set(row.id, {{ ...row, count: row.count + 1 }})
            {event("item", n="n", k="row.id", v="row.count", operations=False)}
            }}
            {event("end", n="n", operations=False)}"""

    def declarations(self, event):
        return f"""memory {{ $: Map<String, Map> [persistent] }}
            on $_backfill(n: Int, k: String, v: Int) {{\n{self.steps(event, False)}\n}}"""

    def timer_blocks(self, event):
        if not self.timed:
            return []
        return [f"every 1900ms {{\nlet n = now_ms()\n{self.steps(event, True)}\n}}"]

    @operation("$.set(k, { id: k, count: 100 * v })", writes=True)
    def put(self, call):
        self.rows[call.k] = 100 * call.v
        self.note_failing()

    @operation("if v > 3 { return false }\n$.delete(k)", writes=True)
    def delete(self, call):
        if call.v > 3:
            return False
        for run in self.runs.values():
            run.remaining.discard(call.k)
        return self.rows.pop(call.k, None) is not None

    @operation("$.values |> map(row => [row.id, row.count])")
    def contents(self, call):
        return [[key, count] for key, count in sorted(self.rows.items())]

    def on_begin(self, call):
        self.runs[call.n] = Run(call.now, bool(call.v), set(self.rows), set())
        self.note_failing()

    def note_failing(self):
        for run in self.runs.values():
            run.failing |= {key for key, count in self.rows.items() if count == REJECTED}

    def on_item(self, call):
        expect(call.n in self.runs, f"each: run {call.n} continues after its end")
        run, current = self.runs[call.n], self.rows.get(call.k)
        expect(call.k > run.last, f"each: run {call.n} visits {call.k} after {run.last}")
        expect(call.v == current, f"each: run {call.n} sees {call.v} in {call.k}, not {current}")
        run.last = call.k
        run.remaining.discard(call.k)
        self.rows[call.k] += 1
        self.note_failing()

    def on_end(self, call):
        expect(call.n in self.runs, f"each: run {call.n} ends twice")
        run = self.runs.pop(call.n)
        expect(not run.remaining, f"each: run {call.n} skipped {sorted(run.remaining)}")

    def check_end(self, now, tables):
        # A handler's run ends with its node, and the client is told. A timer's run must resume.
        for number, run in self.runs.items():
            has_failed = run.failing and run.remaining <= run.failing
            abandoned = run.scheduled and run.began + OVERDUE_MS < now and not has_failed
            expect(not abandoned, f"each: the timer's run {number} never finished")
