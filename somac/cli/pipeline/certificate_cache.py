"""The verdicts for a build certificate, which `soma verify` and `soma build` share.

`soma migrate` keeps what the proofs assume about stored data in the same way, as another `kind`.
"""

from pathlib import Path
from typing import Any

from somart.core.base.source_digests import digest_of

from ...frontend.program import Program
from ...input_files import access_path
from ...manifest import Manifest
from ...resolve.code.effects import reads_files_or_variables
from ...resolve.code.python_modules import own_files, python_inputs
from .result_cache import Digests, digests_read, load_cached, solver_fingerprint, store_with_digests


def cached_verdicts(
    path: str, program: Program, manifest: Manifest, kind: str = "certificate"
) -> dict[str, Any] | None:
    """Return the summary that `store_verdicts` saved for a program, unless it has changed."""
    match load_cached(str(Path(path).resolve()), _form(kind)):
        case [inputs, dict(summary)] if inputs == _inputs(program, manifest):
            return summary
    return None


def store_verdicts(
    path: str,
    program: Program,
    manifest: Manifest,
    summary: dict[str, Any],
    kind: str = "certificate",
) -> None:
    """Save a summary under the sources as they were read, since a proof can drop a check."""
    if reads_files_or_variables(program):  # The verdicts of its searches depend on them.
        return
    entry = [_inputs(program, manifest), summary]
    store_with_digests(str(Path(path).resolve()), _form(kind), {}, entry)


def _inputs(program: Program, manifest: Manifest) -> Digests:
    """Return the digests of what was loaded, which includes libraries outside the project."""
    sources = (*program.sources, *filter(None, [manifest.source]))
    texts = {Path(source.path): source.text for source in sources}
    texts |= {file: file.read_text("latin-1") for file in own_files(program)}
    digests = digests_read({str(file.resolve()): text for file, text in texts.items()})
    digests |= python_inputs(program)
    return digests | {"the access file": digest_of(access_path(program.source.path))}


def _form(kind: str) -> str:
    return f"{kind} {solver_fingerprint()}"
