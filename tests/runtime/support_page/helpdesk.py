"""Runs `helpdesk.cell` on real nodes, and sends them the requests of the support page."""

import re
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.commands import soma_output
from tests.support.nodes import ServedNode

SOURCE = Path(__file__).with_suffix(".cell").read_text()
NOTES = Path(__file__).with_name("notes.cell").read_text()
ROLES = {"olga": "operator", "rita": "operator_readonly", "vic": "viewer"}


class Helpdesk:
    """The program in a folder. Reads go to its first node, and writes to its last."""

    def __init__(self, folder, source=SOURCE):
        self.folder = folder
        self.program = folder / "helpdesk.cell"
        self.program.write_text(source)
        keys = folder / "keys"
        manifest = f'[package]\nname = "helpdesk"\n[auth]\nkeys = "file:{keys}"\n'
        (folder / "soma.toml").write_text(manifest)
        self.key_file = folder / "soma.key"
        self.key_file.write_bytes(bytes(range(32)))
        self.keys = {}
        for user, role in ROLES.items():
            output = soma_output("auth", "new", user, "--role", role, "--keys", keys)
            self.keys[user] = re.search(r"soma_\S+", output)[0]

    @contextmanager
    def running(self, names="a", url="", command=None):
        self.nodes, join = [], []
        with ExitStack() as stack:
            for name in names:
                options = ["--key-file", str(self.key_file)] if url else ["--data", "data", *join]
                node = ServedNode(
                    self.folder, name, url, *options, program=self.program, command=command
                )
                self.nodes.append(stack.enter_context(node))
                if not url:
                    join = ["--join", node.bus]
            for node in self.nodes:
                self.node = node.wait_ready()
            self.address = [self.node.address, "--database", url] if url else join[1:]
            yield self

    def headers(self, user):
        return {"Authorization": f"Bearer {self.keys[user]}"} if user else {}

    def send(self, do, slot, user="olga", **content):
        node = self.nodes[0] if do in ("list", "show") else self.node
        body = {"do": do, "slot": f"Desk.{slot}", **content}
        return node.request("POST", "/__soma/rows", body, self.headers(user))[:2]

    def read(self, do, slot, **content):
        status, response = self.send(do, slot, **content)
        assert status == 200, response
        return response

    def show(self, slot, key, **content):
        return self.read("show", slot, key=key, **content)

    def keys_of(self, slot, **search):
        return [row["key"] for row in self.read("list", slot, **search)["rows"]]

    def save(self, slot, key, **fields):
        version = self.show(slot, key)["version"]
        return self.send("save", slot, key=key, version=version, fields=fields)

    def history(self, slot, key):
        """Return a row's changes since `seed` has created it."""
        changes = self.show(slot, key)["history"]
        if changes and (changes[-1]["action"], changes[-1]["via"]) == ("created", "seed"):
            changes.pop()
        return [(change["by"], change["action"], change["fields"]) for change in changes]

    def rename(self, key, name):
        body = {"id": key, "name": name}
        assert self.node.request("POST", "/rename", body, self.headers("vic"))[0] == 200

    def seed(self):
        assert self.node.request("POST", "/seed", {}, self.headers("vic"))[0] == 200
