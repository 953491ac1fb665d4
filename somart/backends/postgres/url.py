"""The URL of a database. It holds a password, so its printed form has only the address."""

from __future__ import annotations

import re
from dataclasses import dataclass

VARIABLE = "SOMA_DATABASE_URL"
EXAMPLE = "postgresql://user:password@host:5432/database"

_SCHEMES = ("postgresql://", "postgres://")
_ADDRESS = re.compile(r"(?:(?:[\w.%-]*+|\[[\w:.%]*\])(?::\d+)?,?)*+(/[^/?]*)?")


@dataclass(frozen=True, slots=True, repr=False)
class DatabaseUrl:
    """A libpq connection URI. Raises ValueError, without quoting `secret`, if it is not one."""

    secret: str

    def __post_init__(self) -> None:
        if not self.secret.startswith(_SCHEMES):
            raise ValueError(f"the database URL must look like {EXAMPLE}")
        # libpq would take a part of such a password for the host, and quote it in its errors.
        credentials, _, _ = self._location.rpartition("@")
        if re.search("[@/]", credentials) or not _ADDRESS.fullmatch(self._address):
            raise ValueError(
                f"the database URL must look like {EXAMPLE}; in a password, write @ as %40, "
                "/ as %2F and ? as %3F"
            )

    @property
    def _location(self) -> str:
        """The credentials and the address, without the parameters."""
        return re.split(r"\?(?=\w+=|$)", self.secret.partition("://")[2], maxsplit=1)[0]

    @property
    def _address(self) -> str:
        return self._location.rpartition("@")[2]

    def __repr__(self) -> str:
        return f"postgresql://{self._address}"
