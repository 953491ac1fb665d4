"""Plain writes and reads under three loads, beside FastAPI and Django. Requires Linux.

Exit status: 1 if a request fails, or if the services' responses differ.
"""

import argparse
import json
import os
import sys
from functools import cache, partial
from pathlib import Path

import jwt

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from mixed_load import Service, compare_loads, require_agreement  # noqa: E402
from request_costs import running_rig  # noqa: E402

SECRET = "only-for-this-measurement-0123456789abcdef"
USERS = 40
DRAFT = {"title": "A note", "body": "Some words. " * 16}


@cache
def token(user):
    return jwt.encode({"iss": "notes", "sub": str(user), "exp": 4_000_000_000}, SECRET)


def request(method, path, user, body=None):
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Token {token(user)}\r\n"
    content = "" if body is None else json.dumps(body)
    if content:
        head += f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n"
    return f"{head}\r\n{content}".encode()


def for_users(method, body, count, *_):
    return [request(method, "/notes", number % USERS, body) for number in range(count)]


def for_created_notes(method, body, _load, responses):
    notes = map(json.loads, responses["Create"])
    return [request(method, f"/notes/{note['id']}", note["owner"], body) for note in notes]


def start_services(rig):
    for name, title in (("sql", "FastAPI with SQL"), ("django", "Django with its ORM")):
        url = rig.load_sql(rig.database(name), (HERE / "schema.sql").read_text(), {})
        yield Service(rig, title, rig.node([sys.executable, HERE / f"peer_{name}.py", url], url))
    yield Service(rig, "Soma, embedded", rig.serve(HERE / "main.cell"))
    yield Service(rig, "Soma on PostgreSQL", rig.serve(HERE / "main.cell", rig.database("soma")))


def comparable(body):
    """Return a response without its ids and times."""
    return json.loads(body, object_hook=lambda note: note | {"id": 0, "created": ""})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=2000, help="of each kind, for each load")
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    options = parser.parse_args()
    os.environ["NOTES_SECRET"] = SECRET
    steps = {
        "Create": partial(for_users, "POST", DRAFT, options.requests),
        "Update": partial(for_created_notes, "PUT", DRAFT | {"done": True}),
        "Read a row": partial(for_created_notes, "GET", None),
        "Read a page": partial(for_users, "GET", None, options.requests),
        "Delete": partial(for_created_notes, "DELETE", None),
    }
    with running_rig(options.port) as rig:
        services = list(start_services(rig))
        full_pages = for_users("POST", DRAFT, 20 * USERS) + for_users("GET", None, USERS)
        require_agreement(services, full_pages, comparable)
        compare_loads(services, steps)


if __name__ == "__main__":
    main()
