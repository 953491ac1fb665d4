"""Lets pdb's `break` name a `.cell` file. Since Python 3.13, it takes that for a module's name."""

import os
import pdb


def allow_cell_files() -> None:
    """Extend pdb's lookup of file names, for all debuggers of this process."""
    lookup = pdb.Pdb.lookupmodule

    def lookup_with_cells(self: pdb.Pdb, filename: str) -> str | None:
        if filename.endswith(".cell") and os.path.isfile(filename):
            return os.path.abspath(filename)
        return lookup(self, filename)

    pdb.Pdb.lookupmodule = lookup_with_cells  # type: ignore[method-assign]
