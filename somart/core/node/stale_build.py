"""Finds out whether a project has changed since the package under test was built from it."""

import json
import tomllib
from pathlib import Path

from ..base.build_certificate import CERTIFICATE
from ..base.source_digests import digest_of
lazy from ..txn.program import ProgramSpec


def stale_build_error(spec: ProgramSpec, test_file: Path) -> str | None:
    """Return an error message if the project around the test or the package has other sources."""
    if spec.folder is None or not (spec.folder / CERTIFICATE).is_file():
        return None
    candidates = (*test_file.resolve().parents, *spec.folder.resolve().parents)
    project = next((folder for folder in candidates if _is_project_of(spec, folder)), None)
    if project is None:
        return None
    inputs = json.loads((spec.folder / CERTIFICATE).read_bytes())["inputs"]
    changed = [path for path, digest in inputs.items() if digest_of(project / path) != digest]
    if not changed:
        return None
    return (
        f"the package in {spec.folder} is stale: {', '.join(changed)} changed after it was built\n"
        f"run `soma build` in {project}, and install the package again if you test an installed one"
    )


def _is_project_of(spec: ProgramSpec, folder: Path) -> bool:
    main_file = next(iter(spec.source_map.sources), "")
    if not (folder / main_file).is_file():
        return False
    try:
        manifest = tomllib.loads((folder / "soma.toml").read_text("utf-8-sig"))
    except OSError, ValueError:
        return True
    # Tests may use the package of another service, whose main file has the same name.
    return manifest.get("package", {}).get("name") in (None, spec.manifest.name)
