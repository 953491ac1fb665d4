"""The rows in the result of a statement: the SQL that fetches one, and their decoding.

A row is its stored JSON, or `!`, its kind, a space and its content. A missing or expired row is
empty, and one whose value was not fetched is `UNREAD`.
"""

from ....core.storage.rows import Key, TableEntry
from ..layout.table import PostgresTable
from .facts import Facts
from .scopes import NOW, Output, Scope

UNREAD = b"?"
_TAGGED = "'!' || textsend(kind) || ' ' || value"
ROW = f"case kind when 'json' then value else {_TAGGED} end"
_LARGEST_ROW = 64 * 1024
"""A loop leaves out larger rows, since it may fetch many that the handler never reads."""


def row_source(table_id: int | str, key: str) -> str:
    """Return the `from` and `where` clauses that find a row unless it has expired."""
    is_live = f"expires not between 1 and {NOW}"
    return f"from soma.rows where table_id = {table_id} and key = {key} and {is_live}"


def _content(scope: Scope, is_record: bool) -> str:
    """Return a row's column. The server sets up every branch for each call, so there are few."""
    tests = ["kind = 'json'"] if is_record else []
    if scope.depth:
        tests.append(f"length(value) <= {_LARGEST_ROW}")
    row = "value" if is_record else ROW
    return f"case when {' and '.join(tests)} then {row} else '?' end" if tests else row


def fetch_row(scope: Scope, table: PostgresTable, key: str, is_record: bool = False) -> str:
    """Fetch a row unless the scope has one with the same key, and return its name."""

    def receive(facts: Facts, keys: list[bytes], rows: list[bytes]) -> None:
        facts.rows[table].update(zip(keys, rows, strict=True))

    key = scope.bind(key)
    earlier = dict(scope.fetched(table))
    if key in earlier:
        return earlier[key]
    query = f"coalesce((select {_content(scope, is_record)} {row_source(table.id, key)}), '')"
    if earlier:
        known = " ".join(f"when {other} then {row}" for other, row in earlier.items())
        row = scope.bind(f"case {key} {known} else {query} end")
        is_new = " and ".join(f"{key} is distinct from {other}" for other in earlier)
        columns = f"case when {is_new} then {key} end", f"case when {is_new} then {row} end"
    else:
        columns = key, (row := scope.bind(query))
    scope.send(Output(columns, receive))
    scope.rows.append((table, key, row))
    return row


def fetch_presence(scope: Scope, table: PostgresTable, key: str) -> str:
    """Fetch whether a row exists, and return the name of `UNREAD` or of nothing."""

    def receive(facts: Facts, keys: list[bytes], rows: list[bytes]) -> None:
        facts.presence[table].update(zip(keys, rows, strict=True))

    key = scope.bind(key)
    row = scope.bind(f"coalesce((select '?'::bytea {row_source(table.id, key)}), '')")
    scope.send(Output((key, row), receive))
    return row


def value_of(row: str, is_record: bool = False) -> str:
    """Return the stored value of a fetched row, or null if it is missing."""
    if is_record:
        return f"nullif({row}, '')"
    content = f"substr({row}, position(' ' in {row}) + 1)"
    return f"case substr({row}, 1, 1) when '' then null when '!' then {content} else {row} end"


def entry_of(table: PostgresTable, key: Key, row: bytes, written: int = 0) -> TableEntry:
    """Decode a row whose value was fetched. Raises SomaError if it is damaged."""
    kind, _, content = row[1:].partition(b" ") if row[:1] == b"!" else (b"json", b"", row)
    return table.decode(key, 1, kind.decode(), content, written, 0)
