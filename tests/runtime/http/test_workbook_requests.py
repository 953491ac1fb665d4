"""A built package reads and sends workbooks, and rejects huge ones in little memory."""

import io
import re
import sys
from pathlib import Path

import openpyxl
import pytest

from tests.runtime.std.workbook_files import rewritten, workbook
from tests.support.commands import python_module
from tests.support.nodes import Server
from tests.support.programs import build_package

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

PROGRAM = """
cell type Part [camel_case] { id: Int, part_name: String }
cell Shop {
    memory { parts: Map<Int, Part> [persistent] }
    on upload(file: File) [POST "/parts", max_body("16MiB")] {
        for part in from_csv(file, Part) { parts.set(part.id, part) }
        parts.len
    }
    on download(least: Int) [GET "/parts"] {
        parts.values |> filter(p => p.id >= least) |> stream_xlsx("parts.xlsx")
    }
}"""
HEADER = ["id", "partName"]
BINARY = {"Content-Type": "application/octet-stream"}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("workbooks")
    (folder / "shop.cell").write_text(PROGRAM)
    dist = build_package(folder / "shop.cell", folder / "dist")
    with Server(python_module("shop"), dist, folder / "data") as server:
        yield server


def test_an_upload_comes_back_as_a_download(server):
    rows = [[n, f"part {n}"] for n in range(4000)]
    assert server.exchange("POST", "/parts", workbook(HEADER, *rows), BINARY).status == 200
    for least in (1000, 4000):
        response = server.exchange("GET", f"/parts?least={least}")
        assert response.headers["Content-Type"].endswith("spreadsheetml.sheet")
        sheet = openpyxl.load_workbook(io.BytesIO(response.body)).active
        assert list(map(list, sheet.values)) == [HEADER, *rows[least:]]


def peak_kilobytes(server):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1])


def test_huge_workbooks_are_rejected_in_little_memory(server):
    corner = workbook(HEADER, change=lambda sheet: sheet.cell(1048576, 16384, 1))
    padding = [b" " * 2**20] * 200
    bomb = rewritten(corner, "xl/worksheets/sheet1.xml", lambda xml: [xml, *padding])
    before = peak_kilobytes(server)
    for data in (corner, bomb):
        response = server.exchange("POST", "/parts", data, BINARY)
        assert (response.status, b"too large" in response.body) == (422, True)
    assert peak_kilobytes(server) - before < 50_000
