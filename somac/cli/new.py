"""`soma new`: creates a working project from a starter template."""

from __future__ import annotations

import json
from pathlib import Path

from ..frontend.spelling import nearest
from .terminal import print_error, print_stdout

STARTERS = Path(__file__).resolve().parents[1] / "starters"
IGNORED = ".soma_data/\ndist/\n__pycache__/\n"


def starters() -> list[str]:
    """Return the names that `--template` accepts."""
    return sorted(folder.name for folder in STARTERS.iterdir() if folder.is_dir())


def new_project(name: str, template: str) -> int:
    """Run `soma new NAME [--template T]`. The folder must be new or empty."""
    if template not in starters():
        near = nearest(template, starters())
        meant = f" (did you mean '{near}'?)" if near else ""
        print_error(f"no template '{template}'{meant}: there are {', '.join(starters())}")
        return 2
    folder = Path(name)
    try:
        if not name.strip() or (folder.exists() and any(folder.iterdir())):
            print_error(
                f"'{name}' exists and is not empty" if name.strip() else "a project needs a name"
            )
            return 1
        _write(folder, template)
    except OSError as error:
        print_error(f"cannot create '{folder}': {error.strerror}")
        return 1
    print_stdout(f"Created '{name}': main.cell, soma.toml")
    print_stdout(f"\n  cd {name}\n  soma test\n  soma verify\n  soma serve")
    return 0


def _write(folder: Path, template: str) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    source = STARTERS / template
    quoted = json.dumps(folder.resolve().name, ensure_ascii=False).replace("\x7f", "\\u007f")
    manifest = (source / "soma.toml").read_text("utf-8").replace("{name}", quoted)
    (folder / "soma.toml").write_text(manifest, "utf-8")
    (folder / "main.cell").write_text((source / "main.cell").read_text("utf-8"), "utf-8")
    (folder / ".gitignore").write_text(IGNORED, "utf-8")
