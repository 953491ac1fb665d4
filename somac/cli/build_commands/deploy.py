"""`soma deploy`: generates files to run a program in containers, on Kubernetes or with systemd."""

import os
from pathlib import Path

from ..base.terminal import print_error, print_stderr, print_stdout
from ..pipeline.compile_pipeline import read_runnable
lazy from ...deploy import (
    KINDS,
    WriteOutcome,
    deployment_spec,
    files_for,
    on_postgres,
    with_existing_volume,
    write_generated,
)


def deploy(
    kind: str, path: str, out: str | None, force: bool, postgres: bool = False, extras: bool = False
) -> int:
    """Write the files to `out` or the program's folder. Return 1 if an edited file was kept."""
    if kind not in KINDS:
        print_error(f"unknown platform '{kind}'; expected one of: {', '.join(KINDS)}")
        return 2
    unit = read_runnable(path)
    if unit is None:
        return 1
    folder = Path(out) if out is not None else unit.path.parent
    try:
        source = os.path.relpath(unit.path.parent.resolve() / unit.path.name, folder.resolve())
        facts = deployment_spec(unit.program, unit.manifest, unit.path.stem, source)
        facts = on_postgres(facts, unit.program) if postgres else facts
    except ValueError as error:
        print_error(str(error))
        return 1
    for warning in facts.warnings:
        print_stderr(f"warning: {warning}")
    if frontend := unit.manifest.serve.frontend:
        print_stderr(
            f"note: a node serves '{frontend}' as it was at `soma build`, so run any bundler first."
            " With several nodes, enable sticky sessions in the load balancer: during a deploy,"
            " one version lacks the other's hashed files"
        )
    kept = 0
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in files_for(kind, with_existing_volume(facts, folder), extras).items():
            outcome = write_generated(folder / name, text, force)
            print_stdout(f"{outcome.value:9} {folder / name}")
            kept += outcome is WriteOutcome.KEPT
    except OSError as error:
        print_error(f"cannot write '{error.filename}': {error.strerror}")
        return 1
    for setting in facts.settings:
        print_stdout(f"setting   {setting}")
    if kept:
        print_error(
            f"{kept} edited {'file was' if kept == 1 else 'files were'} kept; --force overwrites"
        )
    return 1 if kept else 0
