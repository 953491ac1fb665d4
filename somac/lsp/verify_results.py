"""What `verify` has found about the programs that were saved."""

from __future__ import annotations

from somart.protocols.capabilities import delivers

from ..frontend.diagnostics import Severity
from ..manifest import load_manifest
from ..verify import verify
from ..verify.model_cache import ModelCache
from ..verify.precomputed_models import precomputed_results
from ..verify.report import VerifyReport
from .documents import DocumentAnalysis


class VerificationCache:
    """The newest report of each file."""

    def __init__(self) -> None:
        self._reports: dict[str, VerifyReport] = {}
        self._memory = ModelCache(more=precomputed_results)

    def of(self, path: str) -> VerifyReport | None:
        """What is known about a program: it may be that of its last version."""
        return self._reports.get(path)

    def renew(self, path: str, found: DocumentAnalysis) -> None:
        """Verifies a program that was understood, unless its manifest is wrong."""
        manifest, diagnostics = load_manifest(path)
        if found.program is None or any(d.severity is Severity.ERROR for d in diagnostics):
            return
        self._reports[path] = verify([found.program], manifest, delivers, self._memory)
