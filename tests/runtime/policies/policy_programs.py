"""Serves a program to users with bearer tokens."""

import json
import time
from pathlib import Path

import jwt

from somac.manifest import load_manifest
from tests.runtime.auth.served_programs import Served
from tests.support.paths import ROOT

SECRET = "s" * 40
CONDUIT = ROOT / "examples/conduit/main.cell"
ROOMS = Path(__file__).parent / "rooms/main.cell"


class Service(Served):
    """A program with the authentication settings of Conduit."""

    def __init__(self, text, edition="2028"):
        manifest, secrets = load_manifest(str(CONDUIT))[0], {"CONDUIT_SECRET": SECRET}
        super().__init__(text, manifest, secrets, edition=edition, path=str(CONDUIT))

    def headers(self, user):
        claims = {"iss": "conduit", "sub": user, "exp": int(time.time()) + 600}
        token = {"authorization": f"Token {jwt.encode(claims, SECRET)}"} if user else {}
        return {"content-type": "application/json", **token}

    def send(self, user, line, body=None, **headers):
        content = "" if body is None else json.dumps(body)
        return self.ask(*line.split(), content, self.headers(user) | headers)

    def data(self):
        with self.app.transaction():
            cells = self.app.top_level
            slots = [getattr(x, one.attribute) for x in cells for one in x.soma_slots.values()]
            return {one.name: getattr(one, "local", one).as_map() for one in slots}
