"""Opens one stage of the data of 0.6.0. With that version, `make` records the data again."""

import glob
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import quote

from tests.released.harness import (
    ENV,
    SOMA,
    TMP,
    Unable,
    Wrong,
    call,
    expect,
    main,
    pg_tool,
    postgres,
    run,
    serve,
    soma,
    spawn,
    stop,
    until,
    write,
)

HERE = Path(__file__).resolve().parent
WORK = Path(TMP)
PATIENCE = float(os.environ.get("PATIENCE", 90))
PAPER = "".join(
    hashlib.sha256(str(n % 7).encode()).hexdigest() for n in range(9000)
)  # streamed, in several chunks
PASSWORD = "only for this test"
PORTS = 23510, 23520, 23530  # the members remember them
ENV["OPERATORS"] = "ann@example.com"


def eventually(what, look, wanted):
    until(lambda: look() == wanted, PATIENCE)
    expect(what, look(), wanted)


def send(node, user, path, body=None, method=None):
    status, response = call(node, path, body, method, user)
    if not 200 <= status < 300:
        raise Wrong(f"{path}: {status} {response!r:.300}")
    return response


def log_in(node, name, path="/api/login", **more):
    body = json.dumps({"email": f"{name}@example.com", "password": PASSWORD, **more}).encode()
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.port}{path}", body, {"Content-Type": "application/json"}
    )
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            request, timeout=60
        ) as response:
            return {"Cookie": response.headers.get_all("Set-Cookie")[-1].split(";")[0]}
    except urllib.error.HTTPError as error:
        raise Wrong(f"{name} cannot log in: {error.code}") from None


def sign_up(node, name):
    send(node, {}, "/api/password-links", {"email": f"{name}@example.com"})
    token = until(lambda: re.search(rf"email={name}\S*token=([\w-]+)", node.log()))[1]
    threading.Event().wait(2)  # until its hash is stored
    return log_in(node, name, "/api/password", token=token)


def support(node, ann, do, slot, key, **more):
    return send(node, ann, "/__soma/rows", {"do": do, "slot": slot, "key": str(key), **more})


def is_parked(node):
    return bool(
        re.search(r"(?m)^soma_parked_runs\S* 1(\.0)?$", str(call(node, "/__soma/metrics")[1]))
    )


def start_members():
    members = [
        spawn([SOMA, "serve", "office.cell", "-p", port, "--data", f"data/member{n}"], port)
        for n, port in enumerate(PORTS)
    ]
    if not until(
        lambda: all(call(member, "/__soma/ready")[0] == 200 for member in members), 2 * PATIENCE
    ):
        raise Wrong("the members are not ready: " + members[0].log()[-300:])
    return members


def fill(*options, port=None):
    """Store rows with the program as it was before its backfills, and start those. Return the node, and the sessions and ids."""
    node = serve("before/office.cell", *options, port=port)
    ann, bob = sign_up(node, "ann"), sign_up(node, "bob")
    org, other = (
        send(node, user, "/api/orgs", {"name": name})["id"]
        for user, name in ((ann, "Tea"), (bob, "Ink"))
    )
    send(node, ann, f"/api/orgs/{org}/invitations", {"email": "bob@example.com"})
    send(node, bob, f"/api/orgs/{org}/members", {})
    drafts = (
        (org, "Café invoice", "two\r\nlines"),
        (org, "東京都の天気", "Straße"),
        (org, "Mistake", "cafe"),
        (other, "Hidden cafe", ""),
    )
    notes = [
        send(node, bob, f"/api/orgs/{to}/notes", {"title": title, "body": body})["id"]
        for to, title, body in drafts
    ]
    send(node, bob, f"/api/notes/{notes[0]}", {"body": "paid twice"}, "PATCH")
    send(node, ann, f"/api/notes/{notes[2]}", method="DELETE")
    for slot, key, fields in (
        ("Notes.notes", notes[0], {"title": "Café invoices"}),
        (
            "Orgs.orgs",
            org,
            {"name": "Tea Ltd"},
        ),
    ):
        support(
            node,
            ann,
            "save",
            slot,
            key,
            version=support(node, ann, "show", slot, key)["version"],
            fields=fields,
        )
    for name in "Zoe", "adam", "Émile", "Łukasz":
        send(node, ann, "/contacts", {"org": org, "name": name})
    send(node, ann, "/visits", {})
    send(node, {**bob, "Content-Type": "text/plain"}, f"/papers/{org}/lease", PAPER.encode(), "PUT")
    send(node, ann, f"/api/orgs/{org}/members/bob@example.com", method="DELETE")
    send(node, ann, "/reviews/lease/approval", {})
    eventually("a parked run", lambda: is_parked(node), True)
    stop(node)
    node = serve("office.cell", *options, port=port)
    eventually(
        "the backfills",
        lambda: "migration 1 of Office: done" in node.log() and "half done" in node.log(),
        True,
    )
    facts = {"ann": ann, "bob": bob, "org": org, "notes": notes}
    facts |= {
        "rows": rows(node, facts),
        "histories": histories(node, facts),
        "run": send(node, ann, "/reviews/lease"),
    }
    expect("a half-done backfill", 0 < send(node, ann, "/visits")["once"] < 600, True)
    return node, facts


def search(node, facts, words):
    return [
        note["title"]
        for note in send(node, facts["ann"], f"/api/orgs/{facts['org']}/notes?q={quote(words)}")[
            "items"
        ]
    ]


def rows(node, facts):
    ann, bob, org = facts["ann"], facts["bob"], facts["org"]
    seen = {
        path: send(node, ann, path)
        for path in (
            "/api/me",
            f"/api/orgs/{org}",
            f"/api/orgs/{org}/notes",
            f"/contacts?org={org}",
        )
    }
    seen |= {
        f"search {words}": search(node, facts, words)
        for words in ("cafe invo", "twice", "lines", "京都", "STRASSE", "hidden")
    }
    seen["what Bob sees"] = [
        call(node, f"/api/notes/{id}", headers=bob)[0] for id in facts["notes"]
    ]
    seen["file"] = hashlib.sha256(send(node, ann, "/papers/lease").encode()).hexdigest()
    return seen


def histories(node, facts):
    member = json.dumps([facts["org"], "bob@example.com"])
    keys = (
        ("Notes.notes", facts["notes"][0]),
        ("Notes.notes", facts["notes"][2]),
        ("Orgs.orgs", facts["org"]),
        ("Orgs.members", member),
    )
    ann = log_in(node, "ann")  # the role `operator` of her recorded session opens nothing

    def changes(slot, key):
        return support(node, ann, "show", slot, key)["history"]

    return {
        f"{slot} {key}": [[c["at"], c["by"], sorted(c["fields"])] for c in changes(slot, key)]
        for slot, key in keys
    }


def finish_backfill(node, ann):
    send(node, ann, "/allowance", {"most": 10000})
    eventually(
        "the backfill takes effect once for each row",
        lambda: call(node, "/visits", headers=ann)[1],
        {"once": 600, "total": 600},
    )


def make():
    shutil.copytree(HERE / "program", WORK / "before", ignore=shutil.ignore_patterns("migrations"))
    write(
        "before/office.cell",
        (WORK / "office.cell")
        .read_text()
        .replace("use migrations\n", "")
        .replace(", org_name: String?", ""),
    )
    write(
        "site/sitecustomize.py",
        "from somart.core.base import limits\nlimits.EDIT_RETENTION_MS *= 100\n",
    )  # or they expire in a year
    ENV.update(PYTHONPATH=f"{TMP}/site", SOMA_COMPLETE_AFTER="1")
    expected = {}
    node, expected["killed"] = fill("--data", "data/killed")
    node.kill(), node.wait()
    node, expected["cluster"] = fill("--data", "data/member0", port=PORTS[0])
    members = [node] + [
        serve(
            "office.cell",
            "--data",
            f"data/member{n}",
            "--join",
            f"127.0.0.1:{PORTS[0]}",
            port=PORTS[n],
        )
        for n in (1, 2)
    ]
    threading.Event().wait(15)  # until all three vote
    for member in members:
        member.kill(), member.wait()
    server = postgres()
    database = "--database", server.database()
    node, expected["database"] = fill(*database)
    stop(node)
    write(
        "data/database.sql",
        re.sub(r"(?m)^\\(un)?restrict .*\n", "", pg_tool(server, "pg_dump", "--no-owner")),
    )
    run("backup", *database, "-o", "data/database.backup")
    node = serve("office.cell", *database)
    finish_backfill(node, expected["database"]["ann"])
    until(lambda: "migration 1 of Meter: done" in node.log())
    run("export", *database, "-o", "data/export.jsonl")
    subprocess.run(
        [
            "tar",
            "--owner=0",
            "--group=0",
            "--numeric-owner",
            "-cJf",
            HERE / "released.tar.xz",
            "-C",
            WORK / "data",
            ".",
        ],
        check=True,
    )
    (HERE / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")


def compare_rows(node, facts):
    for what, seen in rows(node, facts).items():
        expect(what, seen, facts["rows"][what])


def compare(node, facts):
    ann, org = facts["ann"], facts["org"]
    compare_rows(node, facts)
    for what, seen in histories(node, facts).items():
        expect(f"history of {what}", seen, facts["histories"][what])
    log_in(node, "bob")
    send(node, ann, f"/api/notes/{facts['notes'][0]}", {"body": "refunded"}, "PATCH")
    expect(
        "the text index follows an edit",
        [search(node, facts, word) for word in ("twice", "refunded")],
        [[], ["Café invoices"]],
    )
    send(node, ann, "/contacts", {"org": org, "name": "Fay"})
    expect(
        "old and new names",
        [c["name"] for c in send(node, ann, f"/contacts?org={org}")],
        ["adam", "Émile", "Fay", "Łukasz", "Zoe"],
    )
    finish_backfill(node, ann)
    expect("the run is still parked", send(node, ann, "/reviews/lease"), facts["run"])
    send(node, ann, "/reviews/lease/user", {})
    eventually(
        "the run after its hand-over",
        lambda: send(node, ann, "/reviews/lease"),
        ["done", f"{len(PAPER)};"],
    )


def stage(name, expected):
    def logged_in(node):
        # copies have no session key
        return expected["database"] | {user: log_in(node, user) for user in ("ann", "bob")}

    if name == "killed":
        compare(serve("office.cell", "--data", "data/killed"), expected[name])
    elif name == "cluster":
        compare(start_members()[1], expected[name])
    elif name == "database":
        server = postgres()
        url = server.database()
        pg_tool(server, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", "data/database.sql")
        compare(serve("office.cell", "--database", url), expected[name])
    elif name == "backup-to-database":
        url = postgres().database()
        run("restore", "data/database.backup", "--database", url)
        node = serve("office.cell", "--database", url)
        compare(node, logged_in(node))
    elif name == "export":
        node = serve("office.cell", "--data", "imported")
        run("import", f"127.0.0.1:{node.port}", "data/export.jsonl", "--defer-rules")
        compare_rows(node, logged_in(node))
    elif name == "schema-file":
        run("migrate", "--check")
        write(
            "office.cell",
            (WORK / "office.cell")
            .read_text()
            .replace("org: Int, file: File }", "org: Int, file: File, pages: Int }")
            .replace("{ org, file }", "{ org, file, pages: 1 }"),
        )
        expect("the check after a change", soma("migrate", "--check")[0], 1)
        soma("migrate", "--write")
        expect("migrations written from the file", len(glob.glob(f"{TMP}/migrations/*.cell")), 3)
    else:
        raise Unable(f"no stage {name}")


def case():
    shutil.copytree(HERE / "program", WORK, dirs_exist_ok=True)
    try:
        if sys.argv[1] == "make":
            make()
        else:
            os.mkdir(WORK / "data")
            subprocess.run(
                ["tar", "-xJf", HERE / "released.tar.xz", "-C", WORK / "data"], check=True
            )
            stage(sys.argv[1], json.loads((HERE / "expected.json").read_text()))
    except Wrong as error:
        return False, str(error)
    return True, "every value is there"


main(case)
