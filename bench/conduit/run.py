"""Conduit with many users, Zipf-distributed pages and 5% writes, beside FastAPI and Django.

Requires Linux. Exit status: 1 if a request fails, or if the services' responses differ.
"""

import argparse
import json
import os
import re
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from mix import MIX, SECRET, TAGS, data, requests  # noqa: E402
from mixed_load import Service, compare, compare_loads, require_agreement  # noqa: E402
from request_costs import running_rig  # noqa: E402

PROGRAM = HERE.parents[1] / "examples" / "conduit" / "main.cell"
PEERS = {
    "sql": "FastAPI with SQL",
    "orm": "FastAPI with SQLAlchemy",
    "django": "Django with its ORM",
}
ANONYMOUS = 0.3
"""The share of public pages that are requested without a token."""


def sql_tables(rows):
    def columns(table, names):
        return [[row[name] for name in names.split()] for row in rows[table]]

    return {
        "users (id, username, email)": columns("users", "id username email"),
        "articles": columns("articles", "id slug author title description body createdAt"),
        "taggings": [(tag, a["id"]) for a in rows["articles"] for tag in a["tagList"]],
        "tags": [(f"tag{n:02}",) for n in range(TAGS)],
        "follows": columns("follows", "key_1 key_2"),
        "favorites": columns("favorites", "key_1 key_2"),
        "comments": columns("comments", "id article author body createdAt"),
    }


def start_services(rig, rows):
    for name, title in PEERS.items():
        url = rig.load_sql(rig.database(name), (HERE / "schema.sql").read_text(), sql_tables(rows))
        yield Service(rig, title, rig.node([sys.executable, HERE / f"peer_{name}.py", url], url))
    url, shared = rig.load(PROGRAM, rows), rig.database("shared", "loaded")
    yield Service(rig, "Soma, embedded", rig.serve(PROGRAM))
    yield Service(rig, "Soma on PostgreSQL", rig.serve(PROGRAM, url))
    nodes = (rig.serve(PROGRAM, shared, "--cache", "4MiB", "--node-id", name) for name in "ab")
    yield Service(rig, "Two nodes with 4 MiB caches", *nodes)


def comparable(body):
    """Return a response without its times, tokens and new ids."""
    skipped = "createdAt", "updatedAt", "token", "id"
    body = re.sub(rb'"new-\d+"', b'"new"', body)
    return json.loads(body, object_hook=lambda o: {k: o[k] for k in o if k not in skipped})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, default=1000)
    parser.add_argument("--articles", type=int, default=5000)
    parser.add_argument("--requests", type=int, default=2000, help="in each phase")
    parser.add_argument("--pages", nargs="*", default=[], choices=MIX, help="also measure these")
    parser.add_argument("--port", type=int, default=24500, help="the first port to try")
    options = parser.parse_args()
    os.environ["CONDUIT_SECRET"] = SECRET

    def batch(seed, count, mix=MIX):
        return requests(seed, count, mix, options.users, options.articles, ANONYMOUS)

    with running_rig(options.port) as rig:
        services = list(start_services(rig, data(options.users, options.articles)))
        require_agreement(services, batch("before", 200), comparable)
        compare("After a restart", services, batch("After a restart", options.requests))
        compare_loads(services, {"Conduit": lambda load, _: batch(load, options.requests)})
        # These pages do not depend on the order of concurrent writes, so they show a stale cache.
        require_agreement(services, batch("after", 200, {"article": 2, "favorited": 1}), comparable)
        for page in options.pages:
            compare(page, services, batch(page, 250, {page: 1}))


if __name__ == "__main__":
    main()
