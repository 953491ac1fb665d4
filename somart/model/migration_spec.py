"""The numbered migrations that a cell declares (decision 067)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from ..errors import SomaError
from .program_spec import Prop

MIGRATIONS = "#migrations"
"""The suffix of the table that holds a cell's fence and the progress of its migrations."""
FENCE = "state"
"""The key of the fence."""
STAMP = "#migration"
"""The field and variant type that mark a converted row, see `migrations/stamps.py`."""


class WrongVersion(SomaError):
    """This version of the program cannot use the stored data."""


class ConversionSpec(NamedTuple):
    """`convert source(row: old) into target`. `method` computes a value of type `new`.

    `keeps` lists the fields that it copies unchanged, and `keyed` says that it also takes the key.
    """

    source: str
    target: str
    method: str
    old: str
    new: str
    keeps: tuple[str, ...] = ()
    keyed: bool = False


class DropSpec(NamedTuple):
    """`drop name [props]`."""

    name: str
    props: tuple[Prop, ...] = ()

    def tables(self, cell_path: str) -> list[str]:
        """Return the names of the slot's tables. All but the first are logs."""
        return [f"{cell_path}.{self.name}{suffix}" for suffix in ("", "#log", "#versions")]


class MigrationSpec(NamedTuple):
    """`migrate number [hold] { … }`."""

    number: int
    conversions: tuple[ConversionSpec, ...] = ()
    drops: tuple[DropSpec, ...] = ()
    hold: bool = False

    @property
    def sources(self) -> list[str]:
        """The slots whose rows it converts, each once."""
        return list(dict.fromkeys(one.source for one in self.conversions))

    def steps(self, tables: Mapping[str, str]) -> tuple[str, ...]:
        """Describe its steps in their order, given the stored name of each slot."""
        conversions = (
            f"convert {tables[c.source]} into {tables[c.target]}" for c in self.conversions
        )
        return (*conversions, *(f"drop {one.name}" for one in self.drops))
