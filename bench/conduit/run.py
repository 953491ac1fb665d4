"""The cost of each page of `examples/conduit` as it grows, beside FastAPI with SQL. Requires Linux.

The data enters through the API of an embedded node, and reaches PostgreSQL by backup and restore.
Exit status: 1 if the responses of the three servers differ.
"""

import argparse
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import jwt
import psycopg

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from request_costs import Meter, print_row, running_rig  # noqa: E402

PROGRAM = HERE.parents[1] / "examples" / "conduit" / "main.cell"
SECRET = "only-for-this-measurement-0123456789abcdef"
USERS = 50
FOLLOWED = range(1, 21)
"""The authors whom the reader, user 0, follows. Each has ten articles at any size."""
PAGES = {
    "user": "user",
    "profile": "profiles/user1",
    "article": "articles/{slug}",
    "comments": "articles/{slug}/comments",
    "author": "articles?author=user1",
    "feed": "articles/feed",
    "list": "articles",
    "tag": "articles?tag=tag07",
    "tags": "tags",
    "favorited": "articles?favorited=user0",
}


def article(n):
    """Return the author and the fields of an article."""
    pick = Random(n)
    tags = sorted({f"tag{pick.randrange(100):02}" for _ in range(3)})
    author = 1 + n % 20 if n < 200 else pick.randrange(21, USERS)
    text = {"title": f"Article {n}", "description": "About it. " * 8, "body": "Some words. " * 85}
    return author, text | {"tagList": tags}


def fans(n):
    return [0] if n < 30 else range(1, 6) if n % 10 == 0 else []


def commenters(n):
    return range(1, 21) if n == 0 else (1, 2) if n % 10 == 0 else ()


def register(node, n):
    """Create a user, and return the header with their token."""
    user = {"username": f"user{n}", "email": f"user{n}@example.org", "password": "a long password"}
    return {"Authorization": "Token " + node.call("/api/users", {"user": user})["user"]["token"]}


def publish(node, tokens, n):
    """Create an article with its favorites and comments, and return its slug."""
    author, fields = article(n)
    slug = node.call("/api/articles", {"article": fields}, tokens[author])["article"]["slug"]
    for user in fans(n):
        node.call(f"/api/articles/{slug}/favorite", {}, tokens[user])
    for user in commenters(n):
        node.call(
            f"/api/articles/{slug}/comments", {"comment": {"body": "Quite so."}}, tokens[user]
        )
    return slug


def load_sql(url, slugs):
    made = {n: article(n) for n in range(len(slugs))}
    comments = [(n, user, "Quite so.") for n in made for user in commenters(n)]
    tables = {
        "users (id, username, email)": [
            (n, f"user{n}", f"user{n}@example.org") for n in range(USERS)
        ],
        "articles (id, slug, author, title, description, body)": [
            (n, slugs[n], by, a["title"], a["description"], a["body"])
            for n, (by, a) in made.items()
        ],
        "taggings": [(tag, n) for n, (_, a) in made.items() for tag in a["tagList"]],
        "tags": [(f"tag{n:02}",) for n in range(100)],
        "follows": [(0, n) for n in FOLLOWED],
        "favorites": [(n, user) for n in made for user in fans(n)],
        "comments (id, article, author, body)": [(n, *one) for n, one in enumerate(comments)],
    }
    with psycopg.connect(url) as link:
        link.execute((HERE / "schema.sql").read_text())
        for table, rows in tables.items():
            with link.cursor().copy(f"copy {table} from stdin") as copy:
                for row in rows:
                    copy.write_row(row)


def outline(response):
    """Return what must agree with the opponent, whose times and order of creation differ."""
    summaries = {list: len, int: int, dict: sorted}
    return {key: summaries[type(value)](value) for key, value in response.items()}


def measure(rig, node, slug, token):
    """Return the response and usage of each page, and the peak memory."""
    meter = Meter(rig, node)
    pages = [meter.measure(f"/api/{p.format(slug=slug)}", None, token) for p in PAGES.values()]
    peak = node.peak_mib()
    if node.url:
        node.server.stop()
    return pages, peak


def compare(rig, embedded, slugs, token):
    """Print the table for the current size, and return whether the responses agree."""
    size = len(slugs)
    found = [measure(rig, embedded, slugs[0], token)]
    rig.soma("backup", f"127.0.0.1:{embedded.server.port}", "-o", f"{size}.json")
    rig.soma("restore", f"{size}.json", "--database", url := rig.database(f"soma{size}"))
    found.append(measure(rig, rig.serve(PROGRAM, url), slugs[0], token))
    load_sql(url := rig.database(f"sql{size}"), slugs)
    opponent = rig.node([sys.executable, HERE / "opponent.py", url], url)
    token = {"Authorization": "Token " + jwt.encode({"sub": "0"}, SECRET)}
    found.append(measure(rig, opponent, slugs[0], token))
    pages, peaks = zip(*found, strict=True)
    print(f"\n{size} articles. Peak MiB embedded, on PostgreSQL and with FastAPI: {peaks}\n")
    return report(pages)


def report(pages):
    columns = "Embedded, CPU ms", "PostgreSQL, node + database", "FastAPI, with database"
    print_row("Page", *columns, "Statements", "Rows sent", header=True)
    agree = True
    for name, (first, local), (second, remote), (third, peer) in zip(PAGES, *pages, strict=True):
        same = (name == "user" or first == second) and outline(second) == outline(third)
        agree &= same
        print_row(
            name if same else f"{name} (responses differ)",
            f"{local.ms:.1f} ({local.ms / peer.ms:.1f}x)",
            f"{remote.node * 1e3:.1f} + {remote.database * 1e3:.1f} ({remote.ms / peer.ms:.1f}x)",
            f"{peer.ms:.1f}",
            round(remote.statements),
            round(remote.rows),
        )
    return agree


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sizes", default="2000,20000", help="numbers of articles, ascending")
    parser.add_argument("--port", type=int, default=24500, help="the first port to try")
    options = parser.parse_args()
    os.environ["CONDUIT_SECRET"] = SECRET
    with running_rig(options.port) as rig, ThreadPoolExecutor(24) as pool:
        node, slugs, agree = rig.serve(PROGRAM), [], True
        tokens = [register(node, n) for n in range(USERS)]
        for n in FOLLOWED:
            node.call(f"/api/profiles/user{n}/follow", {}, tokens[0])
        for size in map(int, options.sizes.split(",")):
            slugs += pool.map(lambda n: publish(node, tokens, n), range(len(slugs), size))
            agree &= compare(rig, node, slugs, tokens[0])
    return not agree


if __name__ == "__main__":
    sys.exit(main())
