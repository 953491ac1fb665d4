"""Generates PostgreSQL tables with awkward names, types and values."""

import json
from base64 import b64decode
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, NamedTuple

NAMES = (
    'id,key,value,json,Order Date,order_date,if,in,type,state,len,list,map,File,2nd,größe,名,a"b'
)
NAMES += ",row_number,_type,values,variants,on,position,string,rule,x_log,log,was,memory,class,self"
TEXTS = ["", " a ", "'=1", "007", "null", "\\N", "a\r\n\tb", "{}", '{"a": 1}', "__x", "é😀", "{x}"]
TIMES = [f"2024-02-29 10:00:00{fraction}" for fraction in ("", ".000001", ".123", ".123456")]
DOCUMENTS = ['{"b": [1, 2.5, null], "a": "{x}"}', "[]", '"[1]"', "true", '{"__map__": 1}']


def instant(text):
    moment = datetime.fromisoformat(text)
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


class SqlType(NamedTuple):
    """A type, its values, one that Soma's type lacks, and whether an exported value is equal."""

    name: str
    values: list[Any]
    misfit: Any = None
    is_same: Any = lambda written, read: False


def by(parse):
    return lambda written, read: parse(written) == parse(str(read))


TYPES = [
    SqlType("bigint", [0, -1, 2**63 - 1, 7, 2**53 + 1]),
    SqlType("integer check (@ >= -1 and @ <> 3)", [0, -1, 4, 7]),
    SqlType("text", TEXTS),
    SqlType("varchar(9)", TEXTS),
    SqlType("text check (@ in ('a', 'A', 'b c', '1', ''))", ["a", "A", "b c", "1", ""]),
    SqlType("double precision", [0.1 + 0.2, 1e300, -5e-324, 3.0]),
    SqlType("numeric(12, 2)", ["9.50", "-0.01", "3.00", "1234567890.12"], "NaN", by(Decimal)),
    SqlType("boolean", [True, False]),
    SqlType("date", ["0001-01-01", "2024-02-29", "9999-12-31"], "infinity"),
    SqlType("timestamp", TIMES, "-infinity", by(instant)),
    SqlType("timestamptz", [f"{time}+05:30" for time in TIMES], None, by(instant)),
    SqlType("time", ["00:00:00", "10:00:00.000001"]),
    SqlType("uuid", [f"0f8fad5b-d9cb-469f-a165-7086772895{n}e" for n in range(4)]),
    SqlType("bytea", [b"", b"\0\xff", b"\\x00"], None, lambda a, b: a == b64decode(b)),
    SqlType("json", DOCUMENTS, "[0.1234567890123456789012]", lambda a, b: json.loads(a) == b),
]
ARRAYS = [SqlType("text[]", [[], TEXTS, ["NULL"]], [None]), SqlType("int[]", [[1, 2], []])]


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def create_table(rng, connection, name, keys, is_postgres):
    """Create a random table, add its single key to `keys`, and return its columns and rows."""
    columns, definitions, cells, distinct, count = {}, [], [], [], rng.randint(0, 4)
    for column in rng.sample(NAMES.split(","), rng.randint(1, 6)):
        kind, clause = rng.choice(TYPES + (ARRAYS if is_postgres else [])), ""
        pool = kind.values + (
            [kind.misfit] if kind.misfit is not None and rng.random() < 0.3 else []
        )
        if keys and rng.random() < 0.3:
            clause, kind, pool = rng.choice(keys)
            clause += rng.choice(["", " on delete cascade", " on delete set null"])
        elif type(default := rng.choice(pool)) in (str, int, float) and rng.random() < 0.4:
            clause = " default '" + str(default).replace("'", "''") + "'"
        if len(pool) >= count and kind.name != "json" and rng.random() < 0.6:
            cells.append(rng.sample(pool, count))
            distinct.append(column)
            clause += " not null unique"
        else:
            cells.append(rng.choices([*pool, None], k=count))
        columns[column] = kind
        definitions.append(f"@ {kind.name}{clause}".replace("@", quoted(column)))
    if key := rng.sample(distinct, min(len(distinct), rng.choice([0, 1, 1, 2]))):
        definitions.append(f"primary key ({', '.join(map(quoted, key))})")
    for (column, kind), pool in zip(columns.items(), cells, strict=True):
        if column in distinct:
            keys.append((f" references {quoted(name)} ({quoted(column)})", kind, pool))
    connection.execute(f"create table {quoted(name)} ({', '.join(definitions)})")
    marks = ", ".join(["%s" if is_postgres else "?"] * len(columns))
    for row in (rows := list(zip(*cells, strict=True))):
        connection.execute(f"insert into {quoted(name)} values ({marks})", row)
    return columns, rows
