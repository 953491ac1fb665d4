"""Opens one stage of the data of 0.2.0. With that version, `make` records the data again."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.released.harness import (
    DASHBOARD,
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
KEY = ["--key-file", "data/one/soma.key"]
VIEW = 'select key, email, about from soma_views.shop_users order by key collate "C"'
PATIENCE = float(os.environ.get("PATIENCE", 60))


def programs():
    """v1.cell and v2.cell, the same without `scale`, and a version that must be rejected."""
    shutil.copytree(HERE / "programs", WORK, dirs_exist_ok=True)
    write("unfit.cell", (WORK / "v2.cell").read_text().replace(" [was bio]", ""))
    for name in "v1", "v2", "unfit":
        write(
            f"alone-{name}.cell",
            re.sub(r" *scale \{.*\n|, reference", "", (WORK / f"{name}.cell").read_text()),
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


def history(node):
    return re.findall(
        r'"(?:state|to)": "(\w+)"',
        json.dumps(call(node, "/__soma/entity/o2", headers=DASHBOARD)[1]),
    )


def make():
    def fill(start):  # jobs are paused, so that those which are due still wait
        for version in "v1.cell", "v2.cell":
            nodes = start(version)
            if version == "v2.cell" and not until(
                lambda: any("Shop: done" in node.log() for node in nodes), 180
            ):
                raise Wrong("the migration did not finish: " + nodes[0].log()[-300:])
            expect("fill", (answer := call(nodes[0], "/fill", {}))[0] == 200 or answer, True)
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
        return nodes

    expected, paused = {}, ["--node-id", "n1", "--pause-jobs"]
    stop(*fill(lambda version: [serve("alone-" + version, "--data", "data/one", *paused)]))
    for name in "n1", "n2", "n3":
        os.makedirs(WORK / "data/three" / name)
        shutil.copy(WORK / KEY[1], WORK / "data/three" / name)
    first, second, third = fill(lambda version: three(version, "--pause-jobs"))
    run("backup", f"127.0.0.1:{first.port}", "-o", "data/three.backup")
    third.kill(), third.wait(), stop(second), stop(first)
    server = postgres()
    for names in ["database"], ["shard1", "shard2"]:
        options = databases(server, *names)
        stop(*fill(lambda version: [serve(version, *options, *paused)]))
        for name in names:
            write(
                f"data/{name}.sql",
                re.sub(
                    r"(?m)^\\(un)?restrict .*\n",
                    "",
                    pg_tool(server, "pg_dump", "--no-owner", database=name),
                ),
            )
    run("backup", *options, "-o", "data/shards.backup")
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
    node = serve("alone-v2.cell", "--data", "data/one")
    until(lambda: len(call(node, "/jobs_run")[1]) == 5)
    expected |= {"jobs_run": call(node, "/jobs_run")[1], "history": history(node)}
    (HERE / "expected.json").write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n")


def compare(*nodes):
    for node in nodes:
        status, seen = call(node, "/everything")
        expect("reading", status == 200 or seen, True)
        for name, wanted in EXPECTED["everything"].items():
            expect(name, seen[name], wanted)
        until(lambda: call(node, "/jobs_run")[1] == EXPECTED["jobs_run"], PATIENCE)
        expect("each waiting job has run once", call(node, "/jobs_run")[1], EXPECTED["jobs_run"])
        expect("history", history(node), EXPECTED["history"])
        expect("unique", call(node, "/add", {"name": "twin", "email": "u3@example.org"})[0], 409)
        expect("a write", call(node, "/add", {"name": "new", "email": "new@example.org"})[0], 200)
        expect("next_id continues", call(node, "/id_is_new", {})[1], True)
    for node in nodes:
        stop(node)


def stage(name):
    if name == "one":
        rejected(INCOMPATIBLE, "alone-unfit.cell", "--data", "data/one")
        rejected(FENCED, "alone-v1.cell", "--data", "data/one")
        for _ in range(2):  # again after this version has written
            compare(serve("alone-v2.cell", "--data", "data/one"))
    elif name == "three":
        compare(*three("v2.cell"))
    elif name in ("database", "shards"):
        server, names = postgres(), ["database"] if name == "database" else ["shard1", "shard2"]
        options = databases(server, *names)
        for one in names:
            pg_tool(
                server, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", f"data/{one}.sql", database=one
            )
        rejected(INCOMPATIBLE, "unfit.cell", *options)
        compare(serve("v2.cell", *options))
        expect("SQL view", server.sql(VIEW, names[0]).splitlines(), EXPECTED["view"])
    elif name == "backup-to-directory":
        run("restore", "data/shards.backup", "--data", "restored", *KEY)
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
