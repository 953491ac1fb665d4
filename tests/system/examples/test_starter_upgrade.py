"""The upgrade recipe keeps the users and notes of a project from the starter of Soma 0.6.0.

That release wrote the archive's database while it served its starter. Ann owns an organisation,
Bob is a member, and Eve was invited. Ann and Bob have each added and edited a note.
"""

import re
import shutil
import subprocess
import tarfile
from pathlib import Path
from urllib.parse import parse_qsl

import httpx
import pytest

from tests.project.docs.pages import Shell, type_pages
from tests.support.paths import ROOT, TESTS
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RELEASED = TESTS / "released" / "v0.6.0" / "data" / "program"
PASSWORD = {"password": "earl-grey"}
BOB = {"email": "bob@example.com"}


@pytest.fixture
def upgraded(tmp_path):
    project = tmp_path / "notebook"
    shutil.copytree(RELEASED / "lib", project / "lib")
    shutil.copy(RELEASED / "main.cell", project)
    (project / "soma.toml").write_text('[package]\nname = "x"\nentry = "main.cell"\n')
    commit = "git init -q && git add . && git -c user.name=A -c user.email=a@b.c commit -qm Start"
    subprocess.run(commit, shell=True, cwd=project, check=True)
    with tarfile.open(Path(__file__).with_name("starter-0.6.0.tar.xz")) as archive:
        (project / ".soma_data").mkdir()
        for file in archive:
            (project / ".soma_data" / file.name).write_bytes(archive.extractfile(file).read())
    type_pages([ROOT / "changelog" / "0.7.0.md"], project)
    return project


@pytest.fixture
def client(upgraded, tmp_path):
    shell = Shell(tmp_path, place=upgraded)
    shell.environment.pop("PYTHONUNBUFFERED", None)  # the node itself must flush the printed mail
    try:
        shell.run("soma serve -p 8080 > mail.txt &")
        url = shell.ported("http://127.0.0.1:8080/api")
        ready = url.replace("/api", "/__soma/ready")
        with httpx.Client(base_url=url, trust_env=False, timeout=60) as client:
            wait_until(lambda: client.get(ready).is_success, "the node is ready")
            yield client
    finally:
        shell.stop()


def test_users_keep_their_notes_and_leave_nothing_to_their_address(upgraded, client):
    client.post("/login", json={"email": "eve@example.com"} | PASSWORD).raise_for_status()
    assert client.post("/orgs/1/members").status_code == 404

    old_id = client.post("/login", json=BOB | PASSWORD).json()["id"]
    assert [org["name"] for org in client.get("/orgs").json()] == ["Acme"]
    assert client.get("/orgs/1/notes", params={"q": "edited"}).json()["total"] == 2
    assert client.patch("/notes/1", json={"body": "new"}).status_code == 403
    assert client.patch("/notes/2", json={"body": "new"}).json()["title"] == "By Bob"
    client.post("/me/deletion", json=PASSWORD).raise_for_status()

    mail = upgraded / "mail.txt"
    client.post("/password-links", json=BOB)
    wait_until(lambda: "token=" in mail.read_text(), "the link is printed")
    link = dict(parse_qsl(re.search(r"#(\S+)", mail.read_text())[1]))
    wait_until(lambda: client.post("/password", json=link | PASSWORD).is_success, "the link works")
    assert client.get("/me").json()["id"] != old_id
    assert client.get("/orgs").json() == []

    client.post("/login", json={"email": "ann@example.com"} | PASSWORD)
    assert [member["role"] for member in client.get("/orgs/1").json()["members"]] == ["admin"]
