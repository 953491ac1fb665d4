"""Reads the jobs of earlier releases, and refuses data whose program had an older meaning.

Before edition 2028, some constructs had other results and a slot could hold any value. The line
`edition = "2028"` in soma.toml confirms that the program has been upgraded since
(design/schemas.md).
"""

import json
from collections.abc import Collection
from pathlib import Path

from ..backends.placement import SCHEMA
from ..backends.sqlite.engine import StandaloneEngine
from ..context.external_effects import OUTCOME_UNKNOWN
from ..errors import SomaError
from ..model.stored_types import EDITION
from ..txn.outbox.job_outbox import FAILURE, Job
from ..values import Value, Variant
from .schema_tables import KEY, OWN_SCHEMA, kind_of_table
lazy from ..backends.sqlite.closed_directory import (
    ClosedDirectory,
    DirectoryInUse,
    closed_directory,
)
lazy from ..backends.sqlite.database import DATABASE
lazy from ..storage.interface import Store
lazy from ..txn.program import ProgramSpec


def arguments_of_0_2(value: Value) -> Value:
    """Return a job's arguments as Soma 0.2.0 stored them: with Strings in place of variants."""
    if type(value) is list:
        return list(map(arguments_of_0_2, value))
    if type(value) is dict:
        return {key: arguments_of_0_2(item) for key, item in value.items()}
    return value.name if type(value) is Variant and not value.payload else value


def job_outcome(job: Job) -> Value:
    """Return the argument of a callback. Soma 0.3 did not record whether a failure had effects."""
    if job.stage == FAILURE and type(job.told) is dict and OUTCOME_UNKNOWN not in job.told:
        return {**job.told, OUTCOME_UNKNOWN: True}
    return job.told


class UnconfirmedData(SomaError):
    """The data is older than edition 2028, and soma.toml does not confirm the upgrade."""

    def __init__(self, edition: str | None) -> None:
        writer = f"of edition {edition}" if edition else "without an edition"
        super().__init__(
            f"the stored data was written by a program {writer}, whose code may mean something"
            " else now. Upgrade the program with `soma fix` of Soma 0.8.0, and confirm that with"
            f' `edition = "{EDITION}"` under [package] in soma.toml'
            " (see `soma explain upgrading`). Nothing was changed; in development, --fresh archives"
            " the stored data"
        )


def check_store(spec: ProgramSpec, store: Store) -> list[str]:
    """Do what `check_directory` does for the directory that a store is about to open."""
    local = getattr(store, "local", store)
    if not isinstance(local, StandaloneEngine):
        return []
    durable = [table.name for table in local.stored()]
    if local.data_dir is None or local.database is not None or not durable:
        return []
    # Beside PostgreSQL, the directory may also have rows that the node does not read.
    return check_directory(spec, local.data_dir, None if SCHEMA in durable else durable)


def check_directory(
    spec: ProgramSpec, folder: Path, used_tables: Collection[str] | None = None
) -> list[str]:
    """Return the tables of a closed directory whose rows have no schema, and so are unchecked.

    Raises UnconfirmedData, or SomaError if the directory is in use. It changes no file.
    """
    if not (folder / DATABASE).exists():
        return []
    try:
        with closed_directory(folder, waits=True) as directory:
            editions = _stored_editions(directory)
            # A member receives rows before it stores its schema, and may be killed in between.
            if EDITION in editions or (not editions and directory.began_empty):
                return []
            names = directory.names if used_tables is None else used_tables
            filled = [name for name in names if _holds_rows(directory, name)]
    except DirectoryInUse:
        raise
    except SomaError:
        return []  # the engine reports a damaged directory, with the remedy
    if filled and not spec.states_edition:
        raise UnconfirmedData(editions[0] if editions else None)
    return [] if editions else filled


def _stored_editions(directory: ClosedDirectory) -> list[str | None]:
    """Return the edition of the last program in each stored schema, without decoding the rest."""
    records = (directory.string(table, KEY) for table in (OWN_SCHEMA, SCHEMA))
    try:
        return [json.loads(record)["schemas"][0].get("edition") for record in records if record]
    except (ValueError, LookupError, TypeError) as error:
        raise SomaError(f"the stored schema cannot be read: {error}") from None


def _holds_rows(directory: ClosedDirectory, table: str) -> bool:
    return kind_of_table(table.removesuffix("#log")) is not None and directory.has_rows(table)
