"""Finds and parses `.env`, whose variables count wherever the environment has none."""

import os
import re
from collections.abc import Mapping
from io import StringIO
from pathlib import Path
from typing import NamedTuple

lazy from dotenv.parser import parse_stream
lazy from dotenv.variables import parse_variables

from ..base.text_decoding import TextDecodingError, decode_text
from ..errors import SomaError
lazy from ..txn.program import ProgramSpec

FILE_VARIABLE, FILE, TEST_FILE = "SOMA_ENV_FILE", ".env", ".env.test"
FILE_BYTES = 1 << 20

_SINGLE_QUOTED = re.compile(r"[^=]*=\s*'")


class EnvFile(NamedTuple):
    """The variables of a file. A file that does not exist has none."""

    path: Path
    variables: Mapping[str, str]


def read_env_file(spec: ProgramSpec | None, testing: bool = False) -> EnvFile:
    """Return a program's `.env`, or else that of the enclosing project. Raises SomaError.

    Tests have a file of their own, and do not see the environment.
    """
    environment: Mapping[str, str] = {} if testing else os.environ
    if named := environment.get(FILE_VARIABLE):
        return EnvFile(Path(named), _parse(Path(named), environment))
    folders = (spec.modules, spec.project) if spec else (_enclosing_project(),)
    paths = [Path(folder, TEST_FILE if testing else FILE) for folder in (*folders, "")]
    path = next(filter(_is_file, paths), paths[-1])
    if spec and not testing and spec.project and path.parent != Path(spec.project):
        _reject_hidden_variables(Path(spec.project, FILE), path)
    return EnvFile(path, _parse(path, environment) if _is_file(path) else {})


def _is_file(path: Path) -> bool:
    return os.path.exists(path) and not path.is_dir()  # a virtual environment may be named `.env`


def _reject_hidden_variables(of_project: Path, chosen: Path) -> None:
    """Raise SomaError if the commands that run no program would find other `SOMA_` variables."""
    if not _is_file(of_project) or of_project.samefile(chosen):
        return
    for name in _parse(of_project, os.environ):
        if name.startswith("SOMA_"):
            raise SomaError(f"'{chosen}' hides {name} of '{of_project}': keep only the second file")


def _enclosing_project() -> str:
    folders = Path.cwd(), *Path.cwd().parents
    return next((str(folder) for folder in folders if os.path.isfile(folder / "soma.toml")), "")


def _parse(path: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """Parse a file. Unlike `dotenv_values`, reject malformed lines and respect single quotes."""
    found: dict[str, str] = {}
    for name, value, (written, line), is_malformed in parse_stream(StringIO(read_small_file(path))):
        if is_malformed:
            line += written.count("\n") - written.lstrip().count("\n")
            raise SomaError(f"{path}:{line}: expected NAME=VALUE, with any quotes closed")
        if value and "${" in value and not _SINGLE_QUOTED.match(written):
            value = "".join(
                part.resolve({**found, **environment}) for part in parse_variables(value)
            )
        if name is not None and value is not None:
            found[name] = value
    return found


def read_small_file(path: Path) -> str:
    """Return the text of a file that may hold a secret. Raises SomaError."""
    try:
        with path.open("rb") as file:
            content = file.read(FILE_BYTES + 1)
        if len(content) <= FILE_BYTES:
            return decode_text(content)
        reason = f"it has more than {FILE_BYTES} bytes"
    except TextDecodingError as error:  # its message would quote a byte of a secret
        reason = f"line {error.line} is not UTF-8"
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", "invalid file name")
    raise SomaError(f"cannot read '{path}': {reason}")
