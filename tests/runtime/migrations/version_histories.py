"""Generated histories of a project in git: two branches, their merge, and further commits."""

import re
import shutil
import subprocess
from collections.abc import Callable
from contextlib import chdir, redirect_stderr, redirect_stdout
from io import StringIO
from typing import NamedTuple

from somac.cli import run_command
from tests.runtime.migrations.migration_project import HOLE

# The empty comments keep the edits of two branches apart, so that git merges them.
PROGRAM = """
cell type Order {
    user: String
    //
    cents: Int
    //
    voucher: String?
    //
    note: String?
    //
    mark: Int
}
cell type User {
    locale: String
    //
    fax: String?
    //
    name: String
}
cell Shop {
    memory {
        orders: Map<Int, Order> [persistent]
        //
        // used
    }
    on fill(people: List<User>, sales: List<Order>) [POST "/fill"] {
        for user in people { users.set(user.name, user) }
        for order in sales { orders.set(order.mark, order) }
    }
    on touch(id: Int, mark: Int) [POST "/touch"] {
        let order = orders[id] ?? fail(404, "no order")
        orders.set(id, { ...order, mark })
        users.set(order.user, users[order.user] ?? fail(404, "no user"))
    }
    on rows() [GET "/rows", scan] { { orders: orders.values, users: users.values, used: [] } }
}
cell Users {
    memory { users: Map<String, User> [persistent] }
}
"""
SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }\n"


def first_rows():
    users = [{"name": f"u{at}", "locale": f"l{at}", "fax": "1"} for at in range(5)]
    orders = [{"user": f"u{at % 4}", "cents": at * 7, "note": "n", "mark": at} for at in range(14)]
    for order in orders[::2]:
        order["voucher"] = f"v{order['cents']}"
    return {"orders": orders, "users": users, "used": []}


class Change(NamedTuple):
    """A commit. `effect` does to the expected rows what its migration, with `code`, should do."""

    edits: dict[str, str]
    effect: Callable[[dict], None]
    code: str = ""
    options: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    excludes: str = ""


def _set(slot, field, value_of):
    def effect(rows):
        for row in rows[slot]:
            row[field] = value_of(row, rows)

    return effect


def _remove(slot, field):
    return _set(slot, field, lambda *_: None)


def _copy_vouchers(rows):
    rows["used"] = [[at, x["voucher"]] for at, x in enumerate(rows["orders"]) if "voucher" in x]


def _move_vouchers(rows):
    _copy_vouchers(rows)
    _remove("orders", "voucher")(rows)


def _sales_of(user, rows):
    return sum(order["user"] == user["name"] for order in rows["orders"])


_USED = {"// used": "used: Map<(Int, String), Bool> [persistent]", "used: []": "used: used.keys"}
_NO_VOUCHER = {"    voucher: String?\n": "    // no voucher\n"}
_COPY_VOUCHER = "if row.voucher != () { used.set((key, row.voucher), true) }"
CHANGES = {
    "copy from the parent": Change(
        {"user: String\n": "user: String, lang: String?\n"},
        _set("orders", "lang", lambda row, rows: rows["users"][int(row["user"][1:])]["locale"]),
        "orders.set(key, { ...row, lang: users[row.user]?.locale })",
        ("--backfill", "orders,users"),
    ),
    "require the copy": Change(
        {"lang: String?": "lang: String"},
        lambda _: None,
        '"unfilled"',
        needs=("copy from the parent",),
    ),
    "correct the parent": Change(
        {},
        _set("users", "locale", lambda row, _: row["locale"] + "!"),
        '{ ...old, locale: "{old.locale}!" }',
        ("--convert", "users"),
    ),
    "count in the parent": Change(
        {"name: String\n": "name: String, sales: Int = 0\n"},
        _set("users", "sales", _sales_of),
        'let user = users[row.user] ?? fail(500, "no user")\n'
        "users.set(row.user, { ...user, sales: user.sales + 1 })",
        ("--backfill", "orders,users"),
    ),
    "retype the count": Change(
        {"sales: Int = 0": "sales: String"},
        _set("users", "sales", lambda row, _: str(row["sales"])),
        "to_string(old.sales)",
        needs=("count in the parent",),
    ),
    "expand": Change(
        _USED, _copy_vouchers, _COPY_VOUCHER, ("--backfill", "orders,used"), excludes="move"
    ),
    "contract": Change(_NO_VOUCHER, _remove("orders", "voucher"), needs=("expand",)),
    "move": Change(_USED | _NO_VOUCHER, _move_vouchers, _COPY_VOUCHER, excludes="expand"),
    "retype": Change(
        {"cents: Int": "cents: String"},
        _set("orders", "cents", lambda row, _: str(row["cents"])),
        "to_string(old.cents)",
    ),
    "remove": Change({"fax: String?": "// no fax"}, _remove("users", "fax")),
    "rename": Change(
        {"note: String?": "remark: String? [was note]"},
        _set("orders", "remark", lambda row, _: row.pop("note")),
    ),
    "add": Change(
        {"mark: Int\n": "mark: Int, tier: Int = 2\n"}, _set("orders", "tier", lambda *_: 2)
    ),
}


class Script(NamedTuple):
    """The changes on the deployed branch, the one on another branch, and those after the merge."""

    deployed: list[str]
    merged: str
    later: list[str]


def script_of(rng):
    chosen = []

    def choose(earlier, must_backfill=False):
        names = [
            name
            for name, change in CHANGES.items()
            if name not in chosen and change.excludes not in chosen
            if {*change.needs} <= {*earlier}
            and ("--backfill" in change.options or not must_backfill)
        ]
        # What follows a backfill matters most.
        chosen.extend(rng.choices(names, [4 if CHANGES[name].needs else 1 for name in names]))
        return chosen[-1]

    is_backfill_merged = rng.random() < 0.5
    merged = choose((), is_backfill_merged)
    deployed = [choose((), not is_backfill_merged)]
    if rng.random() < 0.4:
        deployed.append(choose(deployed))
    return Script(deployed, merged, [choose(chosen) for _ in range(rng.randint(1, 2))])


class Team:
    """Developers who commit changes, and follow the advice of failed checks."""

    def __init__(self, root, is_scaled, events):
        self._root = root
        self._events = events
        self._folder = root / "repository"
        self._folder.mkdir()
        self._main = self._folder / "main.cell"
        self._main.write_text(PROGRAM + (SCALE if is_scaled else ""))
        manifest = '[package]\nname = "shop"\nentry = "main.cell"\n'
        (self._folder / "soma.toml").write_text(manifest)

    def versions(self, script):
        """Return each version of the main branch, as its main file and all changes so far."""
        self._git("init", "-b", "other")
        self._write()
        versions = [self._commit("base", [])]
        self._apply(CHANGES[script.merged])
        self._commit("unmerged", [])
        own_files = [*self._folder.glob("migrations/*.cell")]
        self._git("checkout", "-b", "main", "base")
        names = [*script.deployed, script.merged, *script.later]
        for at, name in enumerate(names, 1):
            if name == script.merged:
                self._merge(CHANGES[name], own_files, deployed=f"v{at - 1}")
            else:
                self._apply(CHANGES[name])
            versions.append(self._commit(f"v{at}", names[:at]))
        return versions

    def _git(self, *words, check=True):
        command = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.com", *words]
        done = subprocess.run(command, cwd=self._folder, capture_output=True, check=check)
        return done.stdout.decode()

    def _migrate(self, *words):
        output = StringIO()
        with chdir(self._folder), redirect_stdout(output), redirect_stderr(output):
            code = run_command(["migrate", *words])
        return code, " ".join(output.getvalue().split())

    def _write(self, *options, code=""):
        status, output = self._migrate("--write", *options)
        assert status == 0, output
        for name in re.findall(r"wrote (\S+\.cell)", output):
            path = self._folder / name
            path.write_text(HOLE.sub(lambda _: code, path.read_text()))

    def _apply(self, change):
        for old, new in change.edits.items():
            self._main.write_text(self._main.read_text().replace(old, new, 1))
        self._write(*change.options, code=change.code)

    def _commit(self, tag, names):
        self._git("add", "-A")
        self._git("commit", "-m", tag)
        self._git("tag", tag)
        shutil.copytree(self._folder, self._root / tag, ignore=shutil.ignore_patterns(".git"))
        return self._root / tag / "main.cell", names

    def _merge(self, change, own_files, deployed):
        self._git("merge", "--no-commit", "other", check=False)
        conflicts = self._git("diff", "--name-only", "--diff-filter=U", "--", "migrations").split()
        if conflicts:  # both migrations have one number, and also one name
            self._git("checkout", "--ours", *conflicts)
            self._write(*change.options, code=change.code)
            self._events["merges with one file twice"] += 1
        status, output = self._migrate("--check", deployed)
        if status and "delete the other and run `soma migrate --write`" in output:
            for path in own_files:
                path.unlink()
            self._write(*change.options, code=change.code)
            self._events["merges with one number twice"] += 1
        elif status:
            assert "soma migrate --write --replace" in output, output
            self._write("--replace", deployed, *change.options, code=change.code)
            self._events["merges in the wrong order"] += 1
        elif not conflicts:
            self._events["clean merges"] += 1
        status, output = self._migrate("--check")
        if status:
            assert "run `soma migrate --write`" in output, output
            self._write()
            status, output = self._migrate("--check")
        assert status == 0, output
