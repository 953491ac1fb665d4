"""Opens one stage of the data of 0.3.0. With that version, `make` records the data again."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.released.harness import (
    EDITED,
    ENV,
    FENCED,
    INCOMPATIBLE,
    SOMA,
    TMP,
    Unable,
    Wrong,
    call,
    expect,
    free_port,
    main,
    pg_tool,
    postgres,
    rejected,
    run,
    serve,
    spawn,
    stop,
    until,
    write,
)

HERE, WORK = Path(__file__).resolve().parent, Path(TMP)
KEY = ["--key-file", "data/stopped/soma.key"]
VIEW = 'select email, org from soma_views.desk_users order by email collate "C"'
PATIENCE = float(os.environ.get("PATIENCE", 60))
ENV["RELEASED_TOKENS"] = "this protects nothing but the test"


def programs():
    """v1.cell and v2.cell, the same without `scale`, and two versions that must be rejected."""
    shutil.copytree(HERE / "programs", WORK, dirs_exist_ok=True)
    write("unfit.cell", (WORK / "v2.cell").read_text().replace(" [was born]", ""))
    write("edited.cell", (WORK / "v2.cell").read_text().replace("n * 1000", "n * 100"))
    for name in "v1", "v2", "unfit", "edited":
        write(
            f"alone-{name}.cell", re.sub(r" *scale \{.*\n", "", (WORK / f"{name}.cell").read_text())
        )


def three(program, *options):
    nodes = []
    for name in "n1", "n2", "n3":
        port, join = free_port(), ["--join", f"127.0.0.1:{nodes[0].port}"] if nodes else []
        nodes.append(
            spawn(
                [
                    SOMA,
                    "serve",
                    program,
                    "-p",
                    port,
                    "--data",
                    f"data/three/{name}",
                    "--node-id",
                    name,
                    *join,
                    *options,
                ],
                port,
            )
        )
        until(lambda: nodes[-1].poll() is not None or call(nodes[-1], "/__soma/health")[0], 120)
    for node in nodes:
        if (
            not until(lambda: node.poll() is not None or call(node, "/__soma/ready")[0] == 200, 120)
            or node.poll() is not None
        ):
            raise Wrong("a node did not become ready: " + node.log()[-300:])
    return nodes


def databases(server, *names):
    return [word for name in names for word in ("--database", server.database(name))] + KEY


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def make():
    def fill(start):  # jobs are paused, so that those which are due still wait
        for version, caller in (
            ("v1.cell", {"name": "ann", "org": 2}),
            (
                "v2.cell",
                {"name": "bob", "org": 10},
            ),
        ):
            nodes = start(version)
            if version == "v2.cell" and not until(
                lambda: any("Desk: done" in node.log() for node in nodes), 180
            ):
                raise Wrong("the migration did not finish: " + nodes[0].log()[-300:])
            expected["token"] = call(nodes[0], "/login", caller)[1]
            for path in "/fill", "/ask":
                expect(
                    path,
                    (answer := call(nodes[0], path, {}, headers=bearer(expected["token"])))[0]
                    == 200
                    or answer,
                    True,
                )
            if version == "v1.cell":
                for node in nodes:
                    stop(node)
        for node in nodes:
            seen = call(node, "/everything")[1]
            expect(
                "all backends agree",
                [*seen.values()],
                [*expected.setdefault("everything", seen).values()],
            )
            expect("nothing has run", call(node, "/jobs_run")[1], [])
        return nodes

    expected, paused = {}, ["--node-id", "n1", "--pause-jobs"]
    stop(*fill(lambda version: [serve("alone-" + version, "--data", "data/stopped", *paused)]))
    for name in "killed", "three/n1", "three/n2", "three/n3":
        os.makedirs(WORK / "data" / name)
        shutil.copy(WORK / KEY[1], WORK / "data" / name)
    (node,) = fill(lambda version: [serve("alone-" + version, "--data", "data/killed", *paused)])
    node.kill(), node.wait()
    first, second, third = fill(lambda version: three(version, "--pause-jobs"))
    run("backup", f"127.0.0.1:{first.port}", "-o", "data/three.backup")
    third.kill(), third.wait(), stop(second), stop(first)
    server = postgres()
    options = databases(server, "database")
    stop(*fill(lambda version: [serve(version, *options, *paused)]))
    write(
        "data/database.sql",
        re.sub(
            r"(?m)^\\(un)?restrict .*\n",
            "",
            pg_tool(server, "pg_dump", "--no-owner", database="database"),
        ),
    )
    run("backup", *options, "-o", "data/database.backup")
    expected["view"] = server.sql(VIEW, "database").splitlines()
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
    node = serve("v2.cell", *options)
    until(
        lambda: len(call(node, "/jobs_run")[1]) == 3, 180
    )  # by then, every stored timeout is overdue
    expected["jobs_run"] = call(node, "/jobs_run")[1]
    (HERE / "expected.json").write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n")


def compare(*nodes, last=True):
    bob = bearer(EXPECTED["token"])  # issued by the released version
    for node in nodes:
        status, seen = call(node, "/everything")
        expect("reading", status == 200 or seen, True)
        for name, wanted in EXPECTED["everything"].items():
            expect(name, seen[name], wanted)
        until(lambda: call(node, "/jobs_run")[1] == EXPECTED["jobs_run"], PATIENCE)
        expect(
            "each waiting job and timeout has run once",
            call(node, "/jobs_run")[1],
            EXPECTED["jobs_run"],
        )
        expect(
            "policy",
            [call(node, f"/newest?org={org}", headers=bob)[1] for org in (10, 2)],
            [[2, 4, 6], []],
        )
        expect("unique", call(node, "/users", {"email": "u3@example.org", "org": 2})[0], 409)
        expect(
            "foreign key",
            [call(node, "/users", {"email": "new@example.org", "org": org})[0] for org in (7, 2)],
            [409, 200],
        )
        expect("restrict", call(node, "/drop_org", {"id": 10})[0], 409)
        expect(
            "rules",
            [
                call(node, "/fee", {"id": 2, "fee": fee}, headers=bob)[0]
                for fee in ("101", "1", "19.91")
            ],
            [409, 409, 200],
        )
        expect("next_id continues", call(node, "/id_is_new", {})[1], True)
    if last:
        expect("cascade", call(nodes[0], "/drop_ticket", {"id": 10})[1], 11)
    for node in nodes:
        stop(node)


def stage(name):
    if name == "stopped":
        for program, reason in ("unfit", INCOMPATIBLE), ("edited", EDITED), ("v1", FENCED):
            rejected(reason, f"alone-{program}.cell", "--data", "data/stopped")
        for last in False, True:  # again after this version has written
            compare(serve("alone-v2.cell", "--data", "data/stopped"), last=last)
    elif name == "killed":
        compare(serve("alone-v2.cell", "--data", "data/killed"))
    elif name == "three":
        compare(*three("v2.cell"))
    elif name == "database":
        server = postgres()
        options = databases(server, "database")
        pg_tool(
            server,
            "psql",
            "-X",
            "-v",
            "ON_ERROR_STOP=1",
            "-f",
            "data/database.sql",
            database="database",
        )
        rejected(INCOMPATIBLE, "unfit.cell", *options)
        compare(serve("v2.cell", *options))
        expect("SQL view", server.sql(VIEW, "database").splitlines(), EXPECTED["view"])
    elif name == "backup-to-directory":
        run("restore", "data/database.backup", "--data", "restored", *KEY)
        shutil.copy(WORK / KEY[1], WORK / "restored")
        compare(serve("v2.cell", "--data", "restored"))
    elif name == "backup-to-database":
        options = databases(postgres(), "restored")
        run("restore", "data/three.backup", *options)
        compare(serve("v2.cell", *options))
    else:
        raise Unable(f"no stage {name}")


def case():
    global EXPECTED
    programs()
    try:
        if sys.argv[1] == "make":
            make()
        else:
            EXPECTED = json.loads((HERE / "expected.json").read_text())
            if os.environ.get("DATA"):
                shutil.copytree(os.environ["DATA"], WORK / "data")
            else:
                os.mkdir(WORK / "data")
                subprocess.run(
                    ["tar", "-xJf", HERE / "released.tar.xz", "-C", WORK / "data"], check=True
                )
            stage(sys.argv[1])
    except Wrong as error:
        return False, str(error)
    return True, "every value is there"


main(case)
