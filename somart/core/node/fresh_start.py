"""`--fresh`: starts a program in development without its stored data, which is set aside."""

import shutil
from itertools import count
from pathlib import Path

from ..backends.sqlite.closed_directory import closed_directory
from ..backends.sqlite.database import DATABASE
from ..base.atomic_files import make_folder
from ..errors import SomaError
from .single_node import ID_FILE

_KEY = "soma.key"


def archive_data(folder: Path) -> str:
    """Move the data into a subdirectory, which `--data` can open, and return a line for the log.

    Raises SomaError if the data is in use or belongs to a cluster.
    """
    if not (folder / DATABASE).exists():
        return f"--fresh: '{folder}' has no data"
    with closed_directory(folder) as directory:
        if directory.is_member:
            raise SomaError(
                f"--fresh is for a single node, and '{folder}' belongs to a member of a cluster: "
                "start a new cluster in other directories"
            )
    target = next(one for at in count(1) if not (one := folder / f"set-aside-{at}").exists())
    try:
        make_folder(target)
        if (folder / _KEY).exists():
            shutil.copy(folder / _KEY, target)
        for pattern in ("soma.index-*", ID_FILE, f"{DATABASE}*"):
            for path in list(folder.glob(pattern)):
                path.rename(target / path.name)
    except OSError as error:
        raise SomaError(f"cannot move the data to '{target}': {error.strerror}") from error
    return f"--fresh: the stored data was moved to '{target}'"
