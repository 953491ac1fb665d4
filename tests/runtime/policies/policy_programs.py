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

    def __init__(self, text):
        manifest, secrets = load_manifest(str(CONDUIT))[0], {"CONDUIT_SECRET": SECRET}
        super().__init__(text, manifest, secrets, path=str(CONDUIT))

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


TIMES, ADMIN = {"start": 7, "end": 8}, {"is_admin": True}
ROOM = {"name": "secret", "seats": 2}
# A check, its replacement, and a request that only the check would stop.
ROOM_CHECKS = [
    (" && booking.org == me(req).org", "", "eve", "GET /bookings/3", None),
    ("b.org == org && b.end", "b.end", "eve", "GET /bookings?from=0", None),
    ("        owned(req, id)\n", "", "eve", "DELETE /bookings/3", None),
    (" && member.org == org", "", "eve", "PUT /members/bob", ADMIN),
    (" && room.org == me(req).org", "", "eve", "POST /bookings", {"room": 1, **TIMES}),
    ("booking.owner == req.user || me(req).admin", "true", "bob", "DELETE /bookings/3", None),
    ("...owned(req, id)", "...show(req, id)", "bob", "PUT /bookings/3", TIMES),
    ("require me(req).admin", "require true", "bob", "PUT /members/bob", ADMIN),
    ("admin(req)\n        let room", "let room", "bob", "DELETE /rooms/2", None),
    ("admin(req)\n        let booking", "let booking", "bob", "POST /bookings/3/confirm", None),
    ("admin(req).org, name", "me(req).org, name", "bob", "POST /rooms", ROOM),
    ("admin(req).org, admin", "me(req).org, admin", "bob", "POST /members", {"name": "joe"}),
    ("require !members.has(name)", "require true", "eve", "POST /members", {"name": "bob"}),
]
