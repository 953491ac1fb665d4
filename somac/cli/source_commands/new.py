"""`soma new`: creates a project."""

import json
import shlex
from contextlib import suppress
from pathlib import Path

lazy from somart.core.base.log_escaping import printable
lazy from somart.core.errors import SomaError

from ...frontend.base.spelling import nearest
from ..base.terminal import print_error, print_stdout, progress
lazy from ...codegen.package import package_name
lazy from ...codegen.runtime_vendoring import REQUIREMENTS
lazy from ...data.source_record import SourceRecord, respelled_names
lazy from ...data.sql.program_writer import ProgramWriter
lazy from ...data.sql.selection import Selection
lazy from ...data.sql.snapshot import is_postgres, open_snapshot

STARTERS = Path(__file__).resolve().parents[2] / "starters"
IGNORED = ".soma_data/\ndist/\n__pycache__/\nnode_modules/\n.env\n*.key\n"
IGNORED_BY_FRONT_END = "openapi.json\nopenapi.d.ts\n"
LANGUAGE_HINT = (
    "\n`soma language` prints the language on one page. See also README.md and AGENTS.md."
)


def starters() -> list[str]:
    """Return the names that `--template` accepts."""
    return sorted(folder.name for folder in STARTERS.iterdir() if folder.is_dir())


def new_project(
    name: str, template: str, database: str = "", selection: Selection | None = None
) -> int:
    """Run `soma new NAME [--template T | --from DATABASE]`. The folder must be new or empty."""
    if template not in starters():
        near = nearest(template, starters())
        meant = f" (did you mean '{near}'?)" if near else ""
        print_error(f"unknown template '{template}'{meant}; available: {', '.join(starters())}")
        return 2
    folder = Path(name)
    try:
        if not name.strip() or (folder.exists() and any(folder.iterdir())):
            print_error(
                f"'{name}' exists and is not empty"
                if name.strip()
                else "the project name must not be empty"
            )
            return 1
        if database:
            return _from_database(folder, database, selection)
        _write(folder, template)
    except OSError as error:
        print_error(f"cannot create '{folder}': {error.strerror}")
        return 1
    folders = sorted(f"{path.name}/" for path in folder.iterdir() if path.is_dir())
    print_stdout(f"Created '{name}': {', '.join(['main.cell', 'soma.toml', *folders])}")
    print_stdout(f"\n  cd {name}\n  soma test\n  soma verify\n  soma serve")
    print_stdout(LANGUAGE_HINT)
    return 0


def _from_database(folder: Path, source: str, selection: Selection | None) -> int:
    try:
        with progress("reading the database"), open_snapshot(source) as database:
            left_out = (selection or Selection()).apply(database)
            program, record = ProgramWriter(database), SourceRecord.of(database, left_out)
    except (SomaError, ValueError) as error:
        print_error(printable(str(error)))
        return 1
    notes = [f"  {printable(' '.join(line.split()))}" for line in program.omissions]
    notes = notes and ["Not carried over:", *notes]
    names = [f"  {printable(line)}" for line in respelled_names(database)]
    lines = [*notes, "Names in the database:", *names] if names else notes
    comment = "".join(f"// {line}\n" for line in lines)
    if lines:
        comment += "\n"
    folder.mkdir(parents=True, exist_ok=True)
    _write_manifest(folder, MANIFEST)
    (folder / "main.cell").write_text(comment + program.source, "utf-8")
    record.write(folder)
    (folder / ".gitignore").write_text(IGNORED, "utf-8")
    _write_guides(folder)
    print_stdout("\n".join([f"Created '{folder}': main.cell, soma.toml", *notes]))
    shown = "URL" if is_postgres(source) else source  # a URL may hold a password
    print_stdout(f"\n  {shlex.join(['soma', 'import', str(folder), shown])}")
    print_stdout(f"  cd {shlex.quote(str(folder))}\n  soma serve")
    print_stdout(LANGUAGE_HINT)
    return 0


def _write_manifest(folder: Path, template: str) -> None:
    """Write soma.toml, naming the project and its Python package after the folder."""
    name = folder.resolve().name
    package = package_name(name)
    if package in (*REQUIREMENTS, "somac", "somart"):  # it would hide what it imports
        package += "_app"
    quoted = json.dumps(name, ensure_ascii=False).replace("\x7f", "\\u007f")
    text = template.replace("{name}", f'{quoted}\nimport_name = "{package}"')
    (folder / "soma.toml").write_text(text, "utf-8")


def _write(folder: Path, template: str) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    source = STARTERS / template
    _write_manifest(folder, (source / "soma.toml").read_text("utf-8"))
    for file in source.rglob("*"):
        if file.suffix == ".pyc":  # pip compiles a starter's Python files
            continue
        if file.is_file() and file.name not in ("soma.toml", "README.md"):
            copy = folder / file.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(file.read_bytes())
    ignored = IGNORED + IGNORED_BY_FRONT_END if (source / "package.json").exists() else IGNORED
    (folder / ".gitignore").write_text(ignored, "utf-8")
    _write_guides(folder)
    if (source / "README.md").exists():
        with (folder / "README.md").open("a", encoding="utf-8") as readme:
            readme.write("\n" + (source / "README.md").read_text("utf-8"))


def _write_guides(folder: Path) -> None:
    """Point people and coding assistants to `soma language`. Existing files are kept."""
    for name in ("README.md", "AGENTS.md"):
        template = (STARTERS / f"{name}.in").read_text("utf-8")
        with suppress(FileExistsError), (folder / name).open("x", encoding="utf-8") as file:
            file.write(_with_title(template, folder))


def _with_title(template: str, folder: Path) -> str:
    title = "".join(c if c.isprintable() else " " for c in folder.resolve().name)
    return template.replace("{title}", title)


MANIFEST = """\
[package]
name = {name}
version = "0.1.0"
entry = "main.cell"
"""
