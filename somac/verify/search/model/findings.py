"""What an exploration returns. A run that reuses it does not import the searches."""

from somart.core.base.lazy_dataclass import Frozen

from ...model_checker.results.findings import Finding
from .trace_step import TraceEvent


class TracedFinding(Finding):
    """A finding that carries its trace, so that a test can replay it. It has no verdict yet."""

    trace: tuple[TraceEvent, ...] = ()
    is_malformed: bool = False


class ExplorationResult(Frozen):
    """The result of an exploration.

    `notes` say what was skipped. `timed_out` is as in `WorkMeter`.
    """

    findings: tuple[TracedFinding, ...] = ()
    notes: tuple[str, ...] = ()
    timed_out: bool = False
