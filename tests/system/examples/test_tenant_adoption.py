"""An earlier starter and the help desk open the data that they had before declaring a tenant.

The archive has a database for each. Soma 0.6.0 wrote it with its own version of the program,
by `soma run earlier.cell fill`.
"""

import shutil
import tarfile
from pathlib import Path

import pytest

from bench.grown.generator import write_base
from tests.support.commands import run_soma
from tests.system.examples.helpdesk_service import FOLDER

pytestmark = pytest.mark.slow

PROGRAMS = {
    "starter": """use main
        scale { replicas: 3, consistency: strong, tolerance: 1 }
        cell Earlier {
            on fill() {
                for (org, email) in [(1, "ann@example.com"), (2, "eve@example.com")] {
                    accounts.set(email, { email, joined: utc_now(), password_hash: "" })
                    orgs.set(org, { id: org, name: "{org}", owner: email })
                    members.set((org, email), { org, email, role: Admin })
                    notes.set(org, { id: org, org, author: email, title: "Plan {org}", body: "" })
                }
            }
            on edit_all() { notes.keys |> map(id => Notes.edit_note(id, { body: "new" }).title) }
        }""",
    "helpdesk": """use main
        cell Earlier {
            on fill() {
                for (org, author) in [(1, "ann@example.com"), (2, "eve@example.com")] {
                    orgs.set(org, { id: org, name: "{org}", seats: 3 })
                    members.set((org, author), Owner)
                    let title = "Plan {org}"
                    require !tickets.has(org) else 409 "filled"
                    Tickets.save({ id: org, org, author, title, created_at: utc_now() })
                }
            }
            on edit_all() { tickets.values |> map(t => Tickets.save({ ...t, body: "new" }).title) }
        }""",
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_member_reads_and_writes_only_the_earlier_rows_of_her_tenant(name, tmp_path):
    folder = tmp_path / name
    if name == "starter":
        write_base(folder)
    else:
        shutil.copytree(FOLDER, folder, ignore=shutil.ignore_patterns(".soma_data"))
        shutil.copy(folder / ".env.test", folder / ".env")
    (folder / "earlier.cell").write_text(PROGRAMS[name])
    with tarfile.open(Path(__file__).with_name("tenants-0.6.0.tar.xz")) as archive:
        (folder / ".soma_data").mkdir()
        (folder / ".soma_data/soma.db").write_bytes(archive.extractfile(f"{name}.db").read())
    done = run_soma("run", "earlier.cell", "edit_all", "--user", "ann@example.com", cwd=folder)
    assert done.check().out == '["Plan 1"]\n'
