"""The named strings in soma.meta.

`facts` is JSON for a backup's header (`program_facts.py`), and `views` lists the SQL views.
"""

lazy from ..connections.connection import Blocking


def read_meta(connection: Blocking) -> dict[str, str]:
    return dict(connection.execute("select name, value from soma.meta").fetchall())


def write_meta(connection: Blocking, name: str, value: str) -> None:
    connection.execute(
        "insert into soma.meta values (%s, %s) "
        "on conflict (name) do update set value = excluded.value",
        (name, value),
    )
