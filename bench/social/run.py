"""Timelines, embedded and on PostgreSQL, beside FastAPI with SQL. Requires Linux.

Times are CPU milliseconds of a server and its database. Exit status: 1 if a page differs.
"""

import argparse
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from dataset import FOLLOWING, rows, token  # noqa: E402
from request_costs import Meter, print_row, running_rig  # noqa: E402

JOIN_FORMS = "home", "home_merged", "home_walked"
PAGES = {
    "Public timeline": ("3", "public"),
    "Home, stored feed": ("3", "home_feed"),
    **{f"Home by join, following {n:,}": (user, "home") for user, n in FOLLOWING.items()},
}
COLUMNS = {
    "accounts": "id, username, created_at",
    "tokens": "key, user, scopes",
    "follows": "follower, target, id",
    "statuses": "id, author, text, visibility, created_at, reply_to, reblog_of, mentions, tags",
    "feed": "user, id, author",
}


def tables_of(slots):
    """Return the rows for the peer's tables, by the name and the columns of each."""
    return {
        f"{slot} ({columns.replace('user,', 'owner,')})": [
            [row[name] for name in columns.split(", ")] for row in slots[slot]
        ]
        for slot, columns in COLUMNS.items()
    }


def measure(rig, node, join_forms=("home",)):
    """Return the ids and the usage of each page, in its cheapest form, and stop the node."""
    meter, pages = Meter(rig, node), []
    for user, timeline in PAGES.values():
        headers = {"Authorization": f"Bearer {token(user)}"}
        forms = join_forms if timeline == "home" else [timeline]
        tries = [meter.measure(f"/api/v1/timelines/{x}", None, headers, least=10) for x in forms]
        page, usage = min(tries, key=lambda pair: pair[1].ms)
        pages.append(([status["id"] for status in page], usage))
    node.server.stop()
    return pages


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--statuses", type=int, default=50_000)
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    options = parser.parse_args()
    slots, program = rows(options.statuses), HERE / "main.cell"
    with running_rig(options.port) as rig:
        schema = (HERE / "schema.sql").read_text()
        sql, url = (
            rig.load_sql(rig.database("sql"), schema, tables_of(slots)),
            rig.load(program, slots),
        )
        peer = rig.node([sys.executable, HERE / "peer.py", sql], sql)
        measured = [measure(rig, peer, JOIN_FORMS)]
        measured += [measure(rig, rig.serve(program, where)) for where in (None, url)]
    print_row("Page", "FastAPI with SQL", "Embedded", "PostgreSQL", header=True)
    for name, (expected, sql_usage), *own in zip(PAGES, *measured, strict=True):
        if any(ids != expected for ids, _ in own):
            sys.exit(f"{name}: {own} instead of {expected}")
        times = (f"{usage.ms:.1f} ({usage.ms / sql_usage.ms:.1f}x)" for _, usage in own)
        print_row(name, f"{sql_usage.ms:.1f}", *times)


if __name__ == "__main__":
    main()
