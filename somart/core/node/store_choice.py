"""Decides which data directory or database a command uses (design/serving.md).

Options, the environment and `.env` can each name a store. If they contradict each other, the
command exits, since a wrong guess would write to live data or serve an empty store.
"""

import os
from collections import ChainMap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from .. import parts
from ..backends.placement import SCHEMA, has_durable_data
from ..base.tls_clients import AUTHORITY_VARIABLES
from ..errors import SomaError
from ..validation.env_file import read_env_file
from .database_url import SCHEMES, VARIABLE, DatabaseUrl
lazy from ..backends.sqlite.closed_directory import closed_directory
lazy from ..backends.sqlite.database import DATABASE
lazy from ..txn.program import ProgramSpec

DEFAULT_DATA = ".soma_data"
DATA_VARIABLE = "SOMA_DATA"
KEY_FILE_VARIABLE = "SOMA_KEY_FILE"
PLATFORM_VARIABLE = "DATABASE_URL"
SESSION_VARIABLE = "SOMA_SESSION_SECRET"

LOCAL_ONLY = "local-only"
"""The file by which an operator confirms that a directory's shared slots are obsolete."""

_PATH_VARIABLES = DATA_VARIABLE, KEY_FILE_VARIABLE
_PROGRAM_VARIABLES = VARIABLE, SESSION_VARIABLE, *_PATH_VARIABLES
"""What another program in the same process must not inherit from this one's `.env`."""

PathName = str | os.PathLike[str]


class StoreChoice(NamedTuple):
    """With a `database`, `data` holds only what is `local`, and `key_file` is the database's."""

    data: Path
    database: DatabaseUrl | None
    key_file: Path | None


def choose_store(
    spec: ProgramSpec | None,
    data: PathName | None = None,
    database: str | Sequence[str] | None = None,
    key_file: PathName | None = None,
    on_platform: bool = False,
) -> StoreChoice:
    """Return the store that the options and the variables name. Raises SomaError.

    `spec` is None for a command that runs no program, and so opens no data directory.
    """
    variables = load_variables(spec)
    named = data or variables.get(DATA_VARIABLE)
    url = _database(database, variables, on_platform)
    key = key_file or variables.get(KEY_FILE_VARIABLE)
    choice = StoreChoice(Path(named or _default_directory(spec)), url, Path(key) if key else None)
    if data == "":  # it is usually an unset shell variable
        raise SomaError("the name of the data directory is empty")
    if url is None and on_platform and data is None:
        raise SomaError(
            f"--platform needs the variable {PLATFORM_VARIABLE}, because a platform's disk is "
            "erased at each deploy: attach a PostgreSQL database, or pass --data DIR on a "
            "persistent volume"
        )
    if spec is None:
        return choice
    local = [] if url is None else parts.load("postgres").local_data(spec)
    has_local = bool(local)
    if has_local and on_platform and data is None:
        raise SomaError(
            f"{local[0]} would be lost at each deploy, because it is `local` and a platform's disk "
            "is erased: remove `local`, or pass --data DIR on a persistent volume"
        )
    if database is not None and data is None and not has_local:
        return choice  # no directory is named or opened
    if url is None and not named and any(map(has_durable_data, spec.all_cells)):
        _reject_unused_url(spec, variables)
    if data is None:
        _reject_abandoned_data(spec, choice.data)
    if url is not None:
        is_elsewhere = choice.data not in (Path(DEFAULT_DATA), _default_directory(spec).absolute())
        is_named = data is not None or (bool(named) and is_elsewhere)
        _reject_second_store(choice, has_local, is_named, database is not None)
    return choice


def key_file_of(given: PathName | None) -> Path | None:
    """Return the key file for a command that runs no program. Raises SomaError."""
    return choose_store(None, key_file=given).key_file


def load_variables(spec: ProgramSpec | None) -> Mapping[str, str]:
    """Return the environment, followed by `.env`. Raises SomaError.

    The file's variables that concern the whole process are added to its environment.
    """
    file = read_env_file(spec)
    # An empty URL counts, because it may be an `${OTHER}` that is unset.
    stated = {name: value for name, value in file.variables.items() if value or name == VARIABLE}
    for name, value in stated.items():
        if name in _PATH_VARIABLES:  # or the store would depend on the working directory
            stated[name] = str(file.path.parent / value)
        elif name in AUTHORITY_VARIABLES:  # OpenSSL reads only the environment
            os.environ.setdefault(name, str(file.path.parent / value))
        elif name.startswith("SOMA_") and name not in _PROGRAM_VARIABLES:
            os.environ.setdefault(name, value)
    return ChainMap(os.environ, stated)


def _default_directory(spec: ProgramSpec | None) -> Path:
    if spec is None or spec.project in ("", os.getcwd()):
        return Path(DEFAULT_DATA)
    return Path(spec.project, DEFAULT_DATA)


def _database(
    given: str | Sequence[str] | None, variables: Mapping[str, str], on_platform: bool
) -> DatabaseUrl | None:
    configured = _url_in(variables, VARIABLE)
    if given is None:
        return configured or (_url_in(variables, PLATFORM_VARIABLE) if on_platform else None)
    try:
        url = DatabaseUrl.of(given)
    except ValueError as error:
        raise SomaError(str(error)) from None
    if configured is not None and url.address not in (known.address for known in configured.all):
        raise SomaError(
            f"two stores are given: {url}, and {configured} in {_source(VARIABLE)}. To use the "
            f"first, begin the command with `{VARIABLE}=`"
        )
    return url


def _url_in(variables: Mapping[str, str], name: str) -> DatabaseUrl | None:
    try:
        return DatabaseUrl.of(variables[name]) if variables.get(name) else None
    except ValueError as error:
        raise SomaError(f"{_source(name)}: {error}") from None


def _source(name: str) -> str:
    return name if name in os.environ else f"{name} of .env"


def _reject_unused_url(spec: ProgramSpec, variables: Mapping[str, str]) -> None:
    """Raise SomaError if a variable suggests that the default directory is not what is meant."""
    on_disk = f"To use the local disk, name a directory with --data or {DATA_VARIABLE}"
    if VARIABLE in variables:  # a template turns a missing secret into an empty one
        raise SomaError(f"{VARIABLE} is set but empty: set it to the database's URL. {on_disk}")
    is_setting = any(setting.name == PLATFORM_VARIABLE for setting in spec.settings)
    if variables.get(PLATFORM_VARIABLE, "").strip().startswith(SCHEMES) and not is_setting:
        raise SomaError(
            f"{_source(PLATFORM_VARIABLE)} is set, but may belong to another program. To store "
            f"the data there, set {VARIABLE} to it, or start a node with --platform. {on_disk}"
        )


def _reject_abandoned_data(spec: ProgramSpec, folder: Path) -> None:
    """Raise SomaError if the program's data may be in the working directory, as up to Soma 0.8."""
    former = Path(DEFAULT_DATA)
    if not former.is_dir() or former.resolve() == folder.resolve():
        return
    # An ASGI server has always read the variable, and a directory with data was chosen before.
    if DATA_VARIABLE in os.environ and (not spec.project or _filled_tables(folder) != set()):
        return
    tables = _filled_tables(former)
    cells = {cell.soma_path for cell in spec.live}
    is_own = tables is not None and any(name.partition(".")[0] in cells for name in tables)
    # Cells may have been renamed, so only a program in that directory explains other tables.
    may_be_own = tables is None or (bool(tables) and not any(Path().glob("*.cell")))
    if is_own or (may_be_own and _filled_tables(folder) == set()):
        raise SomaError(
            f"this program's data belongs in '{folder}', but '{former.resolve()}' has data too, "
            "which Soma 0.8 would have used: move it there, or choose one with --data"
        )


def _reject_second_store(
    choice: StoreChoice, has_local: bool, has_data_option: bool, has_database_option: bool
) -> None:
    """Raise SomaError unless the directory beside a database serves only `local` data."""
    if has_local and (choice.data / LOCAL_ONLY).exists():
        return
    tables = _filled_tables(choice.data)
    # Without `local` data, no node on PostgreSQL locks a directory.
    is_store = not has_local if tables is None else SCHEMA in tables
    # Whoever names a directory may have forgotten the variable, and expect an empty store.
    is_named_in_vain = has_data_option and not (has_local or has_database_option)
    if not (is_store or is_named_in_vain):
        return
    if has_local:
        to_database = f"create the file '{choice.data / LOCAL_ONLY}', which keeps the `local` slots"
    elif has_data_option:
        to_database = "omit the directory"
    else:
        to_database = "move the directory away; `soma backup` and `soma restore` transfer its data"
    to_directory = f"run `{VARIABLE}= …` with --data {choice.data}"
    raise SomaError(
        f"two stores are given: the directory '{choice.data}' and {choice.database}. To use the "
        f"directory, {'omit --database' if has_database_option else to_directory}. To use the "
        f"database, {to_database}"
    )


def _filled_tables(folder: Path) -> set[str] | None:
    """Return the tables of a directory that have rows, or None if it is in use or unreadable."""
    if not os.path.exists(folder / DATABASE):
        return set()
    try:
        with closed_directory(folder) as directory:
            return set(filter(directory.has_rows, directory.names))
    except SomaError:
        return None
