"""The program of the guide to object storage, against SeaweedFS, which checks its signatures."""

import json
import shutil
import subprocess
from contextlib import suppress
from random import Random

import httpx
import pytest

from tests.project.docs.pages import MANIFEST, fences
from tests.support.nodes import ServedNode
from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("weed"), reason="needs SeaweedFS"),
]
KEY_ID, SECRET = "test-key", "test-secret/with+signs"
LOGIN = 'cell Videos {\n on login(name: String) [POST "/login/{name}", public] { sign_in(name) }'


@pytest.fixture
def bucket(tmp_path):
    """A client without credentials, for a server that has the bucket `videos`."""
    credentials = [{"accessKey": KEY_ID, "secretKey": SECRET}]
    identity = {"name": "soma", "credentials": credentials, "actions": ["Read", "Write"]}
    (tmp_path / "s3.json").write_text(json.dumps({"identities": [identity]}))
    ports = {name: free_port() for name in ("master", "volume", "filer", "s3")}
    command = [shutil.which("weed"), "-logtostderr", "server", "-dir=.", "-master.telemetry=false"]
    command += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", "-s3.config=s3.json"]
    command += ["-s3.port.iceberg=0", "-master.raftHashicorp", "-master.electionTimeout=1s"]
    command += ["-master.volumeSizeLimitMB=8", "-volume.max=50", "-volume.minFreeSpace=0"]
    for name, port in ports.items():
        command += [f"-{name}.port={port}", f"-{name}.port.grpc={port + 1}"]
    client = httpx.Client(base_url=f"http://127.0.0.1:{ports['s3']}", timeout=60, trust_env=False)

    def is_ready():
        assert server.poll() is None
        with suppress(httpx.TransportError):
            # Storing a file through the filer creates the bucket, and needs a writable volume.
            first = f"http://127.0.0.1:{ports['filer']}/buckets/videos/first"
            return client.get("/status").is_success and client.put(first, content=b"1").is_success
        return False

    with client, subprocess.Popen(command, cwd=tmp_path, env={"HOME": str(tmp_path)}) as server:
        try:
            wait_until(is_ready, "SeaweedFS is ready", 180)
            yield client
        finally:
            server.kill()


@pytest.fixture
def api(bucket, tmp_path, monkeypatch):
    guide = fences(ROOT / "docs" / "recipes" / "object-storage.md")[0]
    (program := tmp_path / guide.title).write_text(guide.body.replace("cell Videos {", LOGIN))
    (tmp_path / "soma.toml").write_text(MANIFEST)
    monkeypatch.setenv("S3_ENDPOINT", str(bucket.base_url))
    monkeypatch.setenv("S3_KEY_ID", KEY_ID)
    monkeypatch.setenv("S3_SECRET", SECRET)
    with ServedNode(tmp_path, "node", "", program=program) as node:
        address = f"http://{node.wait_ready().address}"
        with httpx.Client(base_url=address, timeout=60, trust_env=False) as client:
            yield client


def test_only_a_signed_url_moves_a_file_and_only_its_owner_gets_one(api, bucket):
    content = Random(1).randbytes(300_000)
    api.post("/login/ann").raise_for_status()
    ticket = api.post("/videos", json={"name": 'Tée "1" (*).mp4', "size": len(content)}).json()
    path, upload, once = f"/videos/{ticket['id']}", ticket["url"], {"If-None-Match": "*"}
    assert bucket.put(path, content=content).status_code == 403
    assert bucket.put(upload, content=content + b"more", headers=once).status_code == 403
    assert bucket.put(upload, content=content, headers=once).status_code == 200
    assert bucket.put(upload, content=content[::-1], headers=once).status_code == 412
    assert bucket.put(upload, content=content[::-1]).is_client_error

    download = api.get(path).headers["location"]
    response = bucket.get(download)
    assert response.content == content
    assert response.headers["content-disposition"].startswith("attachment; filename*=UTF-8''T%C3")
    for old, new in ((ticket["id"], "first"), ("Expires=300", "Expires=900")):
        assert "SignatureDoesNotMatch" in bucket.get(download.replace(old, new)).text
    assert bucket.get(path).status_code == bucket.delete(download).status_code == 403

    api.post("/login/eve")
    assert api.get(path).status_code == api.delete(path).status_code == 404
    api.post("/login/ann")
    api.delete(path).raise_for_status()
    wait_until(lambda: bucket.get(download).status_code == 404, "the job has deleted the object")
