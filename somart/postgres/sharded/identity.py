"""Gives databases their identities, and matches the URLs of a process to the placement.

An identity is the row `shard` of soma.meta: the id of the set of databases, and one of its own.
"""

import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack

from ...core.errors import UNAVAILABLE, SomaError
from ...core.node.database_url import FIRST, DatabaseUrl
from ...core.storage.value_codec import encode
from ..store.administration.catalog import (
    DECISIONS,
    IDENTITY,
    PLACEMENT,
    PLACEMENT_KEY,
    RECEIPTS,
    install_schema,
    read_placement_row,
)
from ..store.connections.connection import Blocking, connect
from ..store.layout.meta import read_meta, write_meta
from ..store.layout.schema import COUNT
from .layout import Layout, Placement

_CREATION_LOCK = 0x534E << 48 | 1
_IS_USED = "select from soma.tables where name <> all(%s) union all select from soma.counters"
_WRITE_PLACEMENT = """
insert into soma.rows (table_id, key, version, kind, value, written, expires)
select id, %s, %s, %s, %s, 0, 0 from soma.tables where name = %s
on conflict (table_id, key) do update set version = excluded.version, value = excluded.value
"""


def identity_of(connection: Blocking) -> str:
    """Return a database's identity: "" if it is unused, and "?" if it is used but has none."""
    ((installed,),) = connection.execute("select to_regclass('soma.meta') is not null")
    if not installed:
        return ""
    return read_meta(connection).get(IDENTITY) or ("?" if _is_used(connection) else "")


def identity_at(url: DatabaseUrl) -> str:
    """Connect to a database and return its identity, like `identity_of`. Raises SomaError."""
    with connect(url) as connection:
        return identity_of(connection)


def locate(urls: Sequence[DatabaseUrl], placement: Placement, name: str) -> DatabaseUrl:
    """Return the first of some URLs that leads to the database `name`. Raises SomaError."""
    failures = []
    for url in urls:
        try:
            with connect(url) as connection:
                if _is_database(connection, placement, name):
                    return url
            failures.append(f"the database {url} is not shard {name}: {_expected(placement)}")
        except SomaError as error:
            failures.append(error.message)
    raise SomaError(failures[0], UNAVAILABLE)


def _is_database(connection: Blocking, placement: Placement, name: str) -> bool:
    identity, expected = identity_of(connection), placement.all_identities.get(name)
    if expected is None and _set_of(identity) == _set_of(placement.identities[FIRST]):
        # Soma 0.2 has stored the identity of a joining database only in that database.
        expected = read_placement_row(connection)["identities"].get(name)
    return identity == expected


def require_distinct(urls: Sequence[DatabaseUrl]) -> None:
    """Raise SomaError if two URLs lead to one database, which need not have an identity yet."""
    lock = secrets.randbits(62)
    with ExitStack() as stack:
        for url in urls:
            connection = stack.enter_context(connect(url))
            stack.enter_context(connection.transaction())
            ((is_free,),) = connection.execute("select pg_try_advisory_xact_lock(%s)", (lock,))
            if not is_free:
                raise SomaError(f"the database {url} is given twice")


def _is_used(connection: Blocking) -> bool:
    return bool(connection.execute(_IS_USED, ([PLACEMENT, DECISIONS, RECEIPTS],)).rowcount)


def _set_of(identity: str) -> str:
    return identity.partition("/")[0]


def new_identity(beside: str = "") -> str:
    """Return an identity in the same set as `beside`, or in a new set."""
    return f"{_set_of(beside) or secrets.token_hex(8)}/{secrets.token_hex(8)}"


def require_prepared_transactions(connection: Blocking, url: DatabaseUrl) -> None:
    ((allowed,),) = connection.execute("select current_setting('max_prepared_transactions')::int")
    if not allowed:
        raise SomaError(
            f"the server of {url} allows no prepared transactions, which sharding needs: set "
            "max_prepared_transactions = 100 in its configuration, and restart it"
        )


def write_identity(connection: Blocking, placement: Placement, name: str) -> None:
    """Make a database the member `name`, within a transaction."""
    connection.execute(COUNT)
    connection.execute(
        "insert into soma.tables (name, log) values (%s, false), (%s, false) "
        "on conflict do nothing",
        (PLACEMENT, DECISIONS),
    )
    write_meta(connection, IDENTITY, placement.identities[name])
    kind, stored = encode(placement.value())
    row = PLACEMENT_KEY.encode(), placement.number, kind, stored.encode(), PLACEMENT
    connection.execute(_WRITE_PLACEMENT, row)


def claim(url: DatabaseUrl, program: str, placement: Placement, name: str) -> None:
    """Prepare an unused database to become the member `name`. Raises SomaError."""
    with connect(url) as connection:
        require_prepared_transactions(connection, url)
        _require_free(connection, url, placement, name)
        install_schema(connection, program)
        with connection.transaction():
            connection.execute("lock table soma.meta")
            _require_free(connection, url, placement, name)
            write_identity(connection, placement, name)


def _require_free(connection: Blocking, url: DatabaseUrl, placement: Placement, name: str) -> None:
    """An earlier attempt may have claimed the database, without making it a member."""
    taken = {identity for other, identity in placement.identities.items() if other != name}
    if _identity_within(connection, url, placement) in taken:
        raise SomaError(f"the database {url} is given twice, or has been drained and is not empty")


def _identity_within(connection: Blocking, url: DatabaseUrl, placement: Placement) -> str:
    """Return a database's identity, or "" if it is free. Raises SomaError if it is foreign."""
    identity = identity_of(connection)
    if not identity or _set_of(identity) == _set_of(placement.identities[FIRST]):
        return identity
    if _is_used(connection) or read_placement_row(connection) is not None:
        raise SomaError(
            f"the database {url} has other data, and is not a shard of this service: correct the "
            "URL, or give an empty database"
        )
    return ""  # it was the first URL of a start that failed


def first_placement(
    identity: str, urls: Sequence[DatabaseUrl], kinds: Mapping[str, str]
) -> Placement:
    """Return the placement of new databases, of which the first has `identity`."""
    names = tuple(str(number) for number in range(1, len(urls) + 1))
    identities = {name: identity if name == FIRST else new_identity(identity) for name in names}
    addresses = {name: url.address for name, url in zip(names, urls, strict=True)}
    return Placement(1, identities, addresses, Layout(names, {}).with_tables(kinds))


def create_placement(
    url: DatabaseUrl,
    program: str,
    kinds: Mapping[str, str],
    notify: Callable[[str], None] | None = None,
) -> None:
    """Store a placement if there is none. It has all databases unless the first is in use."""
    with connect(url, notify) as connection:
        install_schema(connection, program)
        if read_placement_row(connection) is not None:
            return
        with connection.transaction():  # first, so that a later attempt recognizes its claims
            insert = "insert into soma.meta values (%s, %s) on conflict do nothing"
            connection.execute(insert, (IDENTITY, new_identity()))
        with connection.transaction():
            connection.execute("select pg_advisory_xact_lock(%s)", (_CREATION_LOCK,))
            if read_placement_row(connection) is None:
                urls = url.all[:1] if _is_used(connection) else url.all
                placement = first_placement(identity_of(connection), urls, kinds)
                for name, further in zip(placement.members[1:], urls[1:], strict=True):
                    require_prepared_transactions(connection, url)
                    claim(further, program, placement, name)
                write_identity(connection, placement, FIRST)


def read_placement(connection: Blocking, url: DatabaseUrl) -> Placement | None:
    """Return the placement in the first database. Raises SomaError if `url` is another one."""
    if (value := read_placement_row(connection)) is None:
        return None
    placement = Placement.of(value)
    check_identity(connection, url, placement, FIRST)
    return placement


def require_all_shards(url: DatabaseUrl) -> None:
    """Raise SomaError if the URL of a shard is missing, misplaced or foreign."""
    with connect(url) as connection:
        placement = read_placement(connection, url)
    if placement is not None:
        match_urls(url.all, placement, lambda _line: None)


def check_identity(connection: Blocking, url: DatabaseUrl, placement: Placement, name: str) -> None:
    if identity_of(connection) != placement.identities[name]:
        raise SomaError(f"the database {url} is not shard {name}: {_expected(placement)}")


def _expected(placement: Placement) -> str:
    listed = ", ".join(
        f"{name} (last at {placement.addresses[name]})" for name in placement.members
    )
    return f"give the URLs of all shards in the order {listed}"


def match_urls(
    urls: Sequence[DatabaseUrl], placement: Placement, notify: Callable[[str], None]
) -> dict[str, DatabaseUrl]:
    """Return the URL of each member. Raises SomaError for a missing, misplaced or foreign one.

    A database that cannot be reached is taken to be the next member, and checked when it is used.
    """
    found = {FIRST: urls[0]}
    names = {identity: name for name, identity in placement.identities.items()}
    for url in urls[1:]:
        expected = next((name for name in placement.members if name not in found), None)
        name = _name_of(url, names, placement, expected)
        if name is None or name not in placement.members:
            notify(
                f"warning: the database {url} is not a shard now, and is unused: see `soma reshard`"
            )
        elif name == expected:
            found[name] = url
        else:
            problem = "is given twice" if name in found else f"is shard {name}"
            raise SomaError(f"the database {url} {problem}: {_expected(placement)}")
    if missing := [name for name in placement.members if name not in found]:
        raise SomaError(f"the URL of shard {missing[0]} is missing: {_expected(placement)}")
    return found


def _name_of(
    url: DatabaseUrl, names: Mapping[str, str], placement: Placement, expected: str | None
) -> str | None:
    try:
        with connect(url) as connection:
            return names.get(_identity_within(connection, url, placement))
    except SomaError as error:
        if error.kind != UNAVAILABLE:
            raise
        known = [name for name, address in placement.addresses.items() if address == url.address]
        is_drained = known and set(known).isdisjoint(placement.members)
        return None if is_drained else expected
