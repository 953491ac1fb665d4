"""The parts of the runtime, which the core loads by name and never imports.

A part is a directory beside `core`, and is entered through its `entry.py`. A built package has
only the parts that its program can use (`somac/codegen/runtime_vendoring.py`).
"""

from functools import cache
from importlib import import_module
from typing import Any

from .errors import SomaError

RUNTIME = __name__.removesuffix(".core.parts")
"""The name under which this copy of the runtime was imported."""

MISSING = {
    "standalone": (
        "this package was built with `--backend postgres` and needs a database: pass --database "
        "or set SOMA_DATABASE_URL, or rebuild it with another `--backend`"
    ),
    "cluster": (
        "this package cannot run in a cluster or open a cluster node's data: give the program a "
        "`scale` section and rebuild it with `--backend cluster`, or restore a backup of the "
        "cluster into an empty directory"
    ),
    "postgres": (
        "this package cannot use PostgreSQL: remove `local` from the cells that it should store, "
        "and rebuild it with `--backend postgres` or without `--backend`"
    ),
    "data_commands": (
        "this package has no compiler and cannot import data: build it with `soma build --eval`"
    ),
    "operator_commands": "this package lacks the commands for operators: rebuild it",
    "http_client": "this package has no HTTP client because its program sends no requests",
    "tokens": "this package cannot use bearer tokens because its soma.toml configures none",
    "login": "this package cannot log users in because its soma.toml names no provider",
    "locales": (
        "this package has no locale library because its program states no language: run "
        "`soma words LANGUAGE` to add a catalogue, and rebuild it"
    ),
    "password_hashes": "this package cannot verify passwords because its program checks none",
    "workbook_reader": "this package cannot read workbooks because its program reads no tables",
    "workbook_writer": "this package cannot write workbooks because its program sends none",
}
"""Each part that a node may load, with the error in a package that lacks it."""


@cache
def load(part: str, module: str = "entry") -> Any:
    """Return the entry module of a part. Raises SomaError if this package lacks the part."""
    error_message, entry = MISSING[part], f"{RUNTIME}.{part}.{module}"
    try:
        return import_module(entry)
    except ModuleNotFoundError as error:
        # After a rebuild, a directory may remain that holds only bytecode.
        if error.name not in (entry, f"{RUNTIME}.{part}"):
            raise
        raise SomaError(error_message) from None
