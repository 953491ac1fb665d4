"""Cell app.cell of app.cell."""

from ._somart import FAILURES, Value, ops, preempt, test_block
from ._tests_base import _TestsBase


class Tests(_TestsBase):
    """cell app.cell — app.cell"""

    @test_block("a job goes to one worker")
    def _test_1(self, _test: Value) -> Value:
        _test.call(
            self.app.JobQueue,
            "submit",
            [
                self.app.codecs.typed(
                    {"id": "J1", "task": "resize"}, "NewJob", "parameter 'new' of 'submit'"
                )
            ],
        )
        try:
            _submit_outcome = ops.succeeded(
                _test.call(
                    self.app.JobQueue,
                    "submit",
                    [self.app.codecs.typed({"id": "J1"}, "NewJob", "parameter 'new' of 'submit'")],
                )
            )
        except FAILURES as _error:
            _submit_outcome = ops.failed(_error)
        _test.compare(_submit_outcome.get("error"), "!=", None)
        _test.call(self.app.JobQueue, "claim", ["w1"])
        _test.call(self.app.JobQueue, "claim", ["w2"])
        _test.compare(
            ops.entry(_test.call(self.app.JobQueue, "complete", ["J1", "done"]), "worker"),
            "==",
            "w1",
        )
        try:
            _cancel_outcome = ops.succeeded(_test.call(self.app.JobQueue, "cancel", ["J1"]))
        except FAILURES as _error_2:
            _cancel_outcome = ops.failed(_error_2)
        _test.compare(_cancel_outcome.get("error"), "!=", None)
        return None

    @test_block("a failed job is retried, and finally expires")
    def _test_2(self, _test: Value) -> Value:
        self.app.settings.assign("JOB_ATTEMPTS", 2)
        id_ = ops.entry(
            _test.call(
                self.app.JobQueue,
                "submit",
                [self.app.codecs.typed({"ttl_ms": 10000}, "NewJob", "parameter 'new' of 'submit'")],
            ),
            "id",
        )
        for status in ["queued", "failed"]:
            if preempt.due:
                preempt.poll()
            _test.call(self.app.JobQueue, "claim", ["w1"])
            _test.compare(
                ops.entry(
                    _test.call(self.app.JobQueue, "report_failure", [id_, "disk full"]), "status"
                ),
                "==",
                status,
            )
        _test.advance_clock(15000)
        _test.compare(
            ops.entry(_test.call(self.app.JobQueue, "job", [id_]), "status"), "==", "expired"
        )
        return None
