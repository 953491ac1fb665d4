"""The URL of a database. It holds a password, so its printed form has only the address."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass

from ..base import limits
from ..errors import type_error

VARIABLE = "SOMA_DATABASE_URL"
CONNECTIONS_VARIABLE = "SOMA_DATABASE_CONNECTIONS"
EXAMPLE = "postgresql://user:password@host:5432/database"

FIRST = "1"
"""The name of a program's first or only database."""

_SEPARATOR = re.compile(r"[\s,]+(?=postgres(?:ql)?://)")
SCHEMES = ("postgresql://", "postgres://")
_ADDRESS_PARAMETERS = ("host=", "hostaddr=", "port=", "dbname=", "service=")
_LOCAL_HOST = re.compile(r"(|localhost|127(\.\d+){3}|\[?::1\]?|(/|%2[Ff]).*)(:\d+)?")
_ADDRESS = re.compile(r"(?>(?:\[[\w:.%]*\]|[\w.%-]*+)(?::\d+)?,?)*+(/[^/?]*)?")


@dataclass(frozen=True, slots=True, repr=False)
class DatabaseUrl:
    """A libpq connection URI. Raises ValueError, without quoting `secret`, if it is not one.

    The URL of a program's first database also has those of its `further` ones.
    """

    secret: str
    further: tuple[DatabaseUrl, ...] = ()

    @classmethod
    def of(cls, given: str | Sequence[str]) -> DatabaseUrl:
        """Return the first of some URLs. In a string, spaces or commas separate them."""
        strings = [given] if isinstance(given, str) else list(given) or [""]
        first, *further = (*_SEPARATOR.split(string.strip()) for string in strings)
        return cls(first, tuple(map(cls, further)))

    @property
    def all(self) -> tuple[DatabaseUrl, ...]:
        """This URL by itself, followed by the further ones."""
        return DatabaseUrl(self.secret), *self.further

    def at(self, address: str) -> DatabaseUrl:
        """Return the URL of another `address`, with the same credentials and parameters."""
        scheme = self.secret.partition("://")[0]
        credentials = self._location.removesuffix(self._path)
        path, _, located = address.partition("?")
        others = [one for one in self.parameters if not one.startswith(_ADDRESS_PARAMETERS)]
        return DatabaseUrl(f"{scheme}://{credentials}{_with_query(path, [located, *others])}")

    def __post_init__(self) -> None:
        if not self.secret.startswith(SCHEMES):
            raise ValueError(f"the database URL must look like {EXAMPLE}")
        # libpq would take a part of such a password for the host, and quote it in its errors.
        credentials, _, _ = self._location.rpartition("@")
        if re.search("[@/]", credentials) or not _ADDRESS.fullmatch(self._path):
            raise ValueError(
                f"the database URL must look like {EXAMPLE}; in a password, write @ as %40, "
                "/ as %2F and ? as %3F"
            )

    @property
    def _location(self) -> str:
        """The credentials and the address, without the parameters."""
        return re.split(r"\?(?=\w+=|$)", self.secret.partition("://")[2], maxsplit=1)[0]

    @property
    def _path(self) -> str:
        return self._location.rpartition("@")[2]

    @property
    def parameters(self) -> list[str]:
        """The parameters, each as `name=value`. They may include a password."""
        query = self.secret.partition("://")[2][len(self._location) + 1 :]
        return query.split("&") if query else []

    @property
    def address(self) -> str:
        """The hosts, their ports and the name of the database. This is not its identity."""
        located = [pair for pair in self.parameters if pair.startswith(_ADDRESS_PARAMETERS)]
        return _with_query(self._path, located)

    @property
    def is_local(self) -> bool:
        """Whether it names only this machine: a loopback address, or a Unix socket."""
        named = (pair.partition("=")[2] for pair in self.parameters if pair.startswith("host"))
        hosts = ",".join([self._path.partition("/")[0], *named]).split(",")
        return all(map(_LOCAL_HOST.fullmatch, hosts))

    def __repr__(self) -> str:
        return f"postgresql://{self.address}"


def connections_of(word: str) -> int:
    """Return a limit on connections. Raises ValueError."""
    fewest = limits.POSTGRES_FEWEST_CONNECTIONS
    if not re.fullmatch("[0-9]{1,3}", word) or int(word) < fewest:
        raise ValueError(f"'{word}' is not a number from {fewest} to 999")
    return int(word)


def connections_from_environment() -> int:
    """Return the limit on a node's connections to each database. Raises SomaError."""
    setting = os.environ.get(CONNECTIONS_VARIABLE)
    try:
        return connections_of(setting) if setting else limits.POSTGRES_CONNECTIONS
    except ValueError as error:
        raise type_error(f"{CONNECTIONS_VARIABLE}: {error}") from None


def _with_query(path: str, parameters: Sequence[str]) -> str:
    query = "&".join(filter(None, parameters))
    return f"{path}?{query}" if query else path
