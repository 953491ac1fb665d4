"""Opens one stage of the data of 0.4.0. With that version, `make` records the data again."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.released.harness import (
    ENV,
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
    stop,
    until,
    write,
)

HERE = Path(__file__).resolve().parent
WORK = Path(TMP)
PATIENCE = float(os.environ.get("PATIENCE", 90))
ENV["RELEASED_TOKENS"] = "this protects nothing but the test"
PAGES = "/items", "/newest", "/titled?title=item%207", "/by-month"
RUNS = {"waiting": "waiting", "packing": "packing", "refunding": "refunding", "sleeping": "resting"}
VIEW = "select full_title, maker, price, added_at at time zone 'UTC' from soma_views.catalog_items order by id"


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def stages(node):
    return {name: call(node, f"/orders/{name}")[1] for name in RUNS}


def await_stages(node, wanted):
    until(lambda: stages(node) == wanted, PATIENCE)
    expect("the steps of the runs", stages(node), wanted)


def fill(node, expected):
    """Leave one run in each kind of step: a wait, a fan-out, a compensation and a sleep."""
    expect("fill", call(node, "/fill", {})[0], 200)
    for name in RUNS:
        expect("begin", call(node, f"/orders/{name}", {})[0], 200)
    for name, yes in ("packing", True), ("refunding", False), ("sleeping", True):
        call(node, f"/orders/{name}/decision", {"yes": yes})
    await_stages(node, RUNS)
    for user in "ann", "bob":
        token = expected.setdefault(user, call(node, "/login", {"name": user})[1])
        expect("write", call(node, "/notes", {"text": f"of {user}"}, headers=bearer(token))[0], 200)
    pages = [call(node, page)[1] for page in PAGES]
    expect("the backends agree", pages, expected.setdefault("pages", pages))
    return node


def finish(node):
    """Let the runs go on, and return their effects. An `x` stands for each time that one took effect."""
    call(node, "/gate", {})
    call(node, "/orders/waiting/decision", {"yes": True})
    await_stages(
        node, {"waiting": "done", "packing": "done", "refunding": "failed", "sleeping": "resting"}
    )
    return call(node, "/effects")[1]


def make():
    expected = {}
    stop(fill(serve("main.cell", "--data", "data/stopped"), expected))
    node = fill(serve("main.cell", "--data", "data/killed"), expected)
    node.kill(), node.wait()
    server = postgres()
    options = "--database", server.database()
    stop(fill(serve("main.cell", *options), expected))
    write(
        "data/database.sql",
        re.sub(r"(?m)^\\(un)?restrict .*\n", "", pg_tool(server, "pg_dump", "--no-owner")),
    )
    run("backup", *options, "-o", "data/database.backup")
    expected["view"] = server.sql(VIEW, "app").splitlines()
    expect("rows of the view", len(expected["view"]), 12)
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
    expected["effects"] = finish(serve("main.cell", *options))
    (HERE / "expected.json").write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n")


def compare(node, expected):
    for page, wanted in zip(PAGES, expected["pages"]):
        expect(page, call(node, page)[1], wanted)
    await_stages(node, RUNS)
    ann = bearer(expected["ann"])  # issued by the released version
    expect("policy", call(node, "/notes", headers=ann)[1], ["of ann"])
    expect(
        "whose jobs are visible",
        [
            call(node, f"/jobs?text=of%20{user}", headers=ann)[1] != "hidden"
            for user in ("ann", "bob")
        ],
        [True, False],
    )
    expect("each step takes effect once", finish(node), expected["effects"])
    expect("set_null", call(node, "/drop-maker", {"id": 1})[1], 6)
    stop(node)


def stage(name, expected):
    if name in ("stopped", "killed"):
        compare(serve("main.cell", "--data", f"data/{name}"), expected)
    elif name == "database":
        server = postgres()
        url = server.database()
        pg_tool(server, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", "data/database.sql")
        node = serve("main.cell", "--database", url)
        expect("SQL view", server.sql(VIEW, "app").splitlines(), expected["view"])
        compare(node, expected)
    elif name == "backup-to-directory":
        run("restore", "data/database.backup", "--data", "restored")
        compare(serve("main.cell", "--data", "restored"), expected)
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
