"""The help desk's workflow finishes the upgrades that its handwritten saga has begun.

The archive has the data of the example of Soma 0.3.0, whose node was killed during four requests.
"""

import json
import tarfile
import time
from contextlib import closing
from pathlib import Path

import pytest

from somart import SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.model.slot_properties import SlotRules
from tests.support.nodes import ServedNode
from tests.system.examples.helpdesk_service import MAIN, Service

pytestmark = pytest.mark.slow

SHIFTED_CLOCK = """import datetime, jwt.api_jwt, runpy, time
real = time.time_ns
time.time_ns, time.time = lambda: real() + {} * 10**9, lambda: time.time_ns() / 10**9
class Shifted(datetime.datetime):
    now = classmethod(lambda cls, tz: cls.fromtimestamp(time.time(), tz))
jwt.api_jwt.datetime = Shifted
runpy.run_module("somac", run_name="__main__")
"""
OUTCOMES = {
    "charging": ("active", ["/charge", "/provision"]),
    "charging, then rejected": ("refunded", ["/charge", "/refund"]),
    "approved later": ("active", ["/provision"]),
    "provisioning": ("active", ["/provision"]),
    "refunding": ("refunded", ["/refund"]),
    "never decided": ("refunded", ["/refund"]),
}


def open_standalone(data):
    with closing(StandaloneEngine(data)) as engine:
        engine.table("Billing.invoices", SlotRules(persistent=True))
        engine.open()


def test_upgrades_begun_under_0_3_0_finish(tmp_path, monkeypatch):
    with tarfile.open(Path(__file__).with_name("helpdesk-0.3.0.tar.xz")) as archive:
        for member in filter(tarfile.TarInfo.isfile, archive):
            (tmp_path / member.name).parent.mkdir(exist_ok=True)
            (tmp_path / member.name).write_bytes(archive.extractfile(member).read())
    recording = json.loads((tmp_path / "recording.json").read_text())
    upgrades = {name: f"/upgrades/{key}" for name, key in recording["upgrades"].items()}

    with pytest.raises(SomaError, match="only in its Raft log"):  # it would miss invoices
        open_standalone(tmp_path / "data")

    def start(days_later):
        shift = recording["time"] + days_later * 86_400 - int(time.time())
        command = ["-c", SHIFTED_CLOCK.format(shift), "serve", str(MAIN), "--data", "../data"]
        service.nodes["n1"] = ServedNode(tmp_path, "n1", None, command=command)
        service.nodes["n1"].wait_ready()
        return service.login("root")

    with Service(tmp_path) as service:
        for name, value in service.settings.items():
            monkeypatch.setenv(name, value)
        root = start(days_later=1)
        for name in ("charging", "approved later"):
            root.wait_for(upgrades[name], "waiting")
            root.call(f"POST {upgrades[name]}/decision", 204, json={"approve": True})
        for name, (status, _) in (OUTCOMES | {"never decided": ("waiting", [])}).items():
            root.wait_for(upgrades[name], status)
        service.kill()
        open_standalone(tmp_path / "data")
        start(days_later=4).wait_for(upgrades["never decided"], "refunded")
        assert service.login("ann").call("GET /orgs")[0]["seats"] == 6
    requests = service.provider.received
    for name, (_, paths) in OUTCOMES.items():
        assert [path for key, path, _ in requests if key in upgrades[name]] == paths
    assert set(map(tuple, recording["in flight"])) <= set(requests)  # with their idempotency keys
