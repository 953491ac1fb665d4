"""Cached `verify` results for saved documents."""

from somart.core.protocols.capabilities import delivers

from ..frontend.diagnostics import Severity
from ..manifest import load_manifest
from ..verify.model_checker import verify
from ..verify.model_checker.logic.model_cache import ModelCache
from ..verify.model_checker.precomputed_models import precomputed_results
from ..verify.model_checker.results.report import VerifyReport
from .documents import DocumentAnalysis


class VerificationCache:
    """The latest verification report of each file."""

    def __init__(self) -> None:
        self._reports: dict[str, VerifyReport] = {}
        self._memory = ModelCache(more=precomputed_results)

    def of(self, path: str) -> VerifyReport | None:
        """Return the file's latest report, which may describe an earlier version."""
        return self._reports.get(path)

    def renew(self, path: str, found: DocumentAnalysis) -> None:
        """Verify the program and cache the report, unless it or its manifest failed to load."""
        program = found.importer or found.program
        manifest, diagnostics = load_manifest(path if program is None else program.source.path)
        if program is None or found.is_partial:
            return
        if any(d.severity is Severity.ERROR for d in diagnostics):
            return
        self._reports[path] = verify([program], manifest, delivers, self._memory)
