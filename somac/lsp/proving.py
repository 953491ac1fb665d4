"""What `verify` has found about the programs that were saved."""

from __future__ import annotations

from somart.promises.capabilities import delivers

from ..frontend.diagnostics import Severity
from ..manifest import load_manifest
from ..verify import verify
from ..verify.remembering import Memory
from ..verify.report import Report
from ..verify.shipped import shipped_answers
from .documents import Study


class Proofs:
    """The newest report of each file."""

    def __init__(self) -> None:
        self._reports: dict[str, Report] = {}
        self._memory = Memory(more=shipped_answers)

    def of(self, path: str) -> Report | None:
        """What is known about a program: it may be that of its last version."""
        return self._reports.get(path)

    def renew(self, path: str, found: Study) -> None:
        """Verifies a program that was understood, unless its manifest is wrong."""
        manifest, diagnostics = load_manifest(path)
        if found.program is None or any(d.severity is Severity.ERROR for d in diagnostics):
            return
        self._reports[path] = verify([found.program], manifest, delivers, self._memory)
