"""Without any one of its ownership checks, a served program still reveals and changes nothing."""

import json

import pytest

from somart.core.context.call_context import SYSTEM
from tests.runtime.policies.policy_programs import CONDUIT, ROOM, ROOM_CHECKS, ROOMS, Service

pytestmark = pytest.mark.slow

ARTICLE = "/api/articles/a-1"
# Conduit leaves these requests to its policies.
CONDUIT_REQUESTS = [
    ("article", f"PUT {ARTICLE}", {"article": {"body": "x"}}),
    ("article", f"DELETE {ARTICLE}", None),
    ("comment", f"DELETE {ARTICLE}/comments/2", None),
]


def without(path, check, replacement):
    assert path.read_text().count(check) == 1
    return Service(path.read_text().replace(check, replacement))


def assert_only_policies_stop(service, monkeypatch, *request):
    before, response = service.data(), service.send(*request)
    assert response.status in (200, 403, 404)
    assert "secret" not in response.body
    assert service.data() == before
    monkeypatch.setattr("somart.core.policies.slot_policy.current_caller", lambda: SYSTEM)
    service.app.rules.check_only_enforced()  # or a rule would stop some requests too
    assert "secret" in service.send(*request).body or service.data() != before


@pytest.mark.parametrize("case", ROOM_CHECKS, ids=lambda case: case[0].strip())
def test_rooms(case, monkeypatch):
    service = without(ROOMS, *case[:2])
    for request in (
        ("ann", "POST /orgs", {"org": "secret", "title": "secret"}),
        ("eve", "POST /orgs", {"org": "other", "title": "other"}),
        ("ann", "POST /members", {"name": "bob"}),
        ("ann", "POST /rooms", ROOM),
        ("ann", "POST /rooms", ROOM),
        ("ann", "POST /bookings", {"room": 1, "start": 1, "end": 2}),
        ("bob", "POST /bookings/3/seat"),
    ):
        assert service.send(*request).status == 200
    assert_only_policies_stop(service, monkeypatch, *case[2:])


@pytest.mark.parametrize("case", CONDUIT_REQUESTS, ids=lambda case: case[1])
def test_conduit(case, monkeypatch):
    service = Service(CONDUIT.read_text())
    with service.app.transaction():
        for name in ("ann", "eve"):
            user = dict.fromkeys(("id", "email", "username", "bio", "image"), name)
            service.app.Users.users.local.set(name, user)
    draft = {"article": dict.fromkeys(("title", "description", "body"), "a")}
    assert service.send("ann", "POST /api/articles", draft).status == 201
    assert service.send("ann", f"POST {ARTICLE}/comments", {"comment": {"body": "b"}}).status == 201
    assert json.loads(service.send("eve", *case[1:]).body) == {"errors": {case[0]: ["forbidden"]}}
    assert_only_policies_stop(service, monkeypatch, "eve", *case[1:])
