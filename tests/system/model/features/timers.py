"""`every` blocks with different intervals."""

from tests.system.model.features.base import OVERDUE_MS, Feature, expect, operation


class Timers(Feature):
    background = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.intervals = [rng.choice([1100, 1700]), rng.choice([7000, 13_000])]
        self.catches_up = backend.consistency == "strong"
        self.waits_for_leases = backend.on_postgres
        self.first_tick = None
        self.served = {}
        """The latest due time that each block has served, by interval."""

    def timer_blocks(self, event):
        return [
            f"every {interval}ms {{ {event('tick', v=number + 1)} }}"
            for number, interval in enumerate(self.intervals)
        ]

    @operation("()")
    def contents(self, call):
        """Programs cannot see due times."""

    def on_tick(self, call):
        interval = self.intervals[call.v - 1]
        self.first_tick = self.first_tick or call.now
        if interval in self.served:
            due = self.served[interval] + interval
            expect(due <= call.now, f"timer: every {interval}ms ran {due - call.now} ms early")
        else:
            due = call.now - call.now % interval
            if self.waits_for_leases:  # so even its first run can be more than an interval late
                due = min(due, self.first_tick - self.first_tick % interval + interval)
        # A strong cell serves every multiple of the interval. Others count from the last run.
        self.served[interval] = due if self.catches_up else call.now

    def check_end(self, now, tables):
        for interval in self.intervals:
            late = now - self.served.get(interval, 0) - interval
            expect(late <= OVERDUE_MS, f"timer: every {interval}ms is {late} ms behind")
