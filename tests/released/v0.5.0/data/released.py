"""Opens one stage of the data of 0.5.0. With that version, `make` records the data again."""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path

from tests.released.harness import (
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
    spawn,
    stop,
    until,
    write,
)

HERE = Path(__file__).resolve().parent

WORK = Path(TMP)
PATIENCE = float(os.environ.get("PATIENCE", 90))
LONG = "".join(hashlib.sha256(str(n).encode()).hexdigest() for n in range(4200))  # two chunks
FILES = {"waiting": LONG, "stamping": "a short file", "cancelled": "another one"}
RUNS = {"waiting": "waiting", "stamping": "stamping", "cancelled": "waiting"}
PORTS = 23410, 23420, 23430  # the members remember them


def log_in(node, name):
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.port}/login",
        json.dumps({"name": name}).encode(),
        {"Content-Type": "application/json"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
        request, timeout=60
    ) as response:
        return {"Cookie": response.headers["Set-Cookie"].split(";")[0]}


def await_stages(node, user, wanted):
    def stages():
        return {name: call(node, f"/reviews/{name}", headers=user)[1] for name in RUNS}

    until(lambda: stages() == wanted, PATIENCE)
    expect("the steps of the runs", stages(), wanted)


def start_members():
    members = [
        spawn([SOMA, "serve", "main.cell", "-p", port, "--data", f"data/member{n}"], port)
        for n, port in enumerate(PORTS)
    ]
    if not until(
        lambda: all(call(member, "/__soma/ready")[0] == 200 for member in members), 2 * PATIENCE
    ):
        raise Wrong("the members are not ready: " + members[0].log()[-300:])
    return members


def upload(*options, port=None):
    """Store files with the program as it was before its migration."""
    node = serve("before/main.cell", *options, port=port)
    ann = log_in(node, "ann")
    for name in RUNS:
        expect(
            "upload",
            call(
                node,
                f"/documents/{name}",
                FILES[name].encode(),
                "PUT",
                {**ann, "Content-Type": "text/plain"},
            )[0],
            200,
        )
    stop(node)
    node = serve("main.cell", *options, port=port)
    expect(
        "migration", bool(until(lambda: "migration 1 of Vault: done" in node.log(), PATIENCE)), True
    )
    return node


def fill(node):
    """Leave runs that act as Ann and hold a secret, and jobs that take turns. Return the sessions."""
    ann = log_in(node, "ann")
    for n, name in enumerate(RUNS):
        expect("begin", call(node, f"/reviews/{name}", {}, headers=ann)[0], 200)
        expect("enqueue", call(node, "/jobs", {"n": n}, headers=ann)[0], 200)
    call(node, "/reviews/stamping/approval", {}, headers=ann)
    await_stages(node, ann, RUNS)
    return {"ann": ann, "bob": log_in(node, "bob")}


def finish(node, ann):
    """Let the runs and jobs go on, and return their effects. An `x` stands for each time that one took effect."""
    call(node, "/reviews/cancelled", method="DELETE", headers=ann)
    call(node, "/gate", {}, headers=ann)
    call(node, "/reviews/waiting/approval", {}, headers=ann)
    await_stages(node, ann, {"waiting": "done", "stamping": "done", "cancelled": "failed"})

    def effects():
        return call(node, "/effects", headers=ann)[1]

    until(lambda: sum(effect.startswith("job") for effect in effects()) == 3, PATIENCE)
    return effects()


def make():
    write("before/main.cell", (HERE / "before.cell").read_text())
    shutil.copy(WORK / "soma.toml", WORK / "before")
    write("data/database.key", b"this protects only the test data")
    expected = {}
    node = upload("--data", "data/killed")
    expected["killed"] = fill(node)
    node.kill(), node.wait()
    members = [upload("--data", "data/member0", port=PORTS[0])]
    members += [
        serve(
            "main.cell",
            "--data",
            f"data/member{n}",
            "--join",
            f"127.0.0.1:{PORTS[0]}",
            port=PORTS[n],
        )
        for n in (1, 2)
    ]
    expected["cluster"] = fill(members[2])
    threading.Event().wait(10)  # until all three vote
    for member in members:
        member.kill(), member.wait()
    server = postgres()
    database = "--database", server.database()
    node = upload(*database, "--key-file", "data/database.key")
    expected["database"] = fill(node)
    stop(node)
    write(
        "data/database.sql",
        re.sub(r"(?m)^\\(un)?restrict .*\n", "", pg_tool(server, "pg_dump", "--no-owner")),
    )
    run("backup", *database, "-o", "data/database.backup")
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
    expected["effects"] = finish(
        serve("main.cell", *database, "--key-file", "data/database.key"),
        expected["database"]["ann"],
    )
    (HERE / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")


def compare(node, sessions, expected):
    ann, bob = sessions["ann"], sessions["bob"]
    for name in RUNS:
        expect("file", call(node, f"/documents/{name}", headers=ann) == (200, FILES[name]), True)
        expect(
            "converted field, and policy",
            [call(node, f"/pages/{name}", headers=user)[1] for user in (ann, bob)],
            [7, -1],
        )
    await_stages(node, ann, RUNS)
    expect("each step and job takes effect once", finish(node, ann), expected["effects"])


def stage(name, expected):
    key = "--key-file", "data/database.key"
    if name == "killed":
        compare(serve("main.cell", "--data", "data/killed"), expected[name], expected)
    elif name == "cluster":
        compare(start_members()[1], expected[name], expected)
    elif name == "database":
        server = postgres()
        url = server.database()
        pg_tool(server, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", "data/database.sql")
        compare(serve("main.cell", "--database", url, *key), expected[name], expected)
    elif name == "backup-to-database":
        url = postgres().database()
        run("restore", "data/database.backup", "--database", url)
        node = serve("main.cell", "--database", url, *key)
        compare(
            node, {user: log_in(node, user) for user in ("ann", "bob")}, expected
        )  # a backup has no session key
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
