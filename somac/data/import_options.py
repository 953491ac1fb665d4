"""The options of `soma import`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class ImportOptions:
    """What to read, and where to store it. `csv` holds the options that `from_csv` has too."""

    source: str = field(default="", repr=False)
    form: str = ""
    query: str = ""
    header: str = ""
    csv: Mapping[str, str | int | None] = frozendict()
    timezone: str = ""
    into: str = ""
    key: str = ""
    state: str = ""
    fields: Sequence[str] = ()
    existing: str = ""
    defer_rules: bool = False
    last_id: int = 0
    date_formats: Sequence[str] = ()
    json_columns: Sequence[str] = ()
    accepted_losses: Sequence[str] = ()
    trim: bool | None = None
    """None leaves it to the file whether padding and text marks are removed."""
    discards_rehearsal: bool = False
    where: str = ""
    tenant: str = ""
    ignores_history: bool = False
    uses_history: bool = False
    is_same_tenant: bool = False
    accepts_new_ids: bool = False
    skips_migrations: bool = False
    file_dir: Path | None = None
    record: Path | None = None
    """The file in which the project has recorded the tables of its source."""
