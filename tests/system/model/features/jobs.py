"""Jobs: `later` and `cancel`, of a transactional handler or of an `[outside]` one."""

from tests.system.model.features.base import OVERDUE_MS, Feature, expect, operation


class Jobs(Feature):
    background = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.delay = rng.choice([300, 1500])
        self.outside = rng.random() < 0.3
        self.pending = []
        """The key and due time of each job that must run."""
        self.cancelled = []
        """Cancelled `[outside]` jobs. If one had already started, its callback still runs."""

    def declarations(self, event):
        run = event("run", k="k", own_operations=False)
        if not self.outside:
            return f"on $_job(k: String) {{ {run} }}\non _$_delay() {{ {self.delay}ms }}"
        return f"""on $_job(k: String) [outside] {{ sleep(20ms)\nk }}
            on $_job_done(k: String, result: String) {{ {run} }}
            on _$_delay() {{ {self.delay}ms }}"""

    @operation("later $_job(k)\n()", writes=True)
    def enqueue(self, call):
        self.pending.append((call.k, call.now))

    @operation("later $_job(k) [in _$_delay()]\n()", writes=True)
    def schedule(self, call):
        self.pending.append((call.k, call.now + self.delay))

    @operation("cancel $_job(k)\n()", writes=True)
    def cancel(self, call):
        if self.outside:
            self.cancelled += [job for job in self.pending if job[0] == call.k]
        self.pending = [job for job in self.pending if job[0] != call.k]

    @operation("()")
    def contents(self, call):
        """Programs cannot see pending jobs."""

    def on_run(self, call):
        # Jobs with equal keys are indistinguishable, so any that is due explains the run.
        for jobs in (self.pending, self.cancelled):
            if due := [job for job in jobs if job[0] == call.k and job[1] <= call.now]:
                jobs.remove(min(due))
                return
        expect(False, f"job: it ran for {call.k}, but none is due; pending are {self.pending}")

    def check_end(self, now, tables):
        overdue = [job for job in self.pending if job[1] + OVERDUE_MS < now]
        expect(not overdue, f"job: {overdue} never ran")
