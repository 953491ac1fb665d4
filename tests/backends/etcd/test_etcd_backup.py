"""`soma backup-etcd` turns a service on etcd into a backup, and nothing else opens its data."""

import json
import shutil
import ssl
import subprocess
import tarfile
import time
from contextlib import ExitStack, closing
from hashlib import sha256
from pathlib import Path

import pytest

from somac.cli.data_commands import etcd_reader
from somart.core.backends.backup_file import file_chunks
from somart.core.backends.sqlite.database import Database
from somart.core.errors import SomaError
from tests.backends.etcd.etcd_server import EtcdServer, encoded, needs_etcd
from tests.backends.etcd.recorded_service import (
    ENVIRONMENT,
    FILE,
    NODES,
    OPERATOR,
    ORDER,
    RECORDING,
    observed,
    post,
    write_program,
)
from tests.support.commands import call_soma, run_soma
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.postgres import needs_postgres
from tests.support.waiting import wait_until

PREFIX = "/soma/shop/"
BACKUP = Path("shop.backup")


@pytest.fixture
def unpack(tmp_path, monkeypatch):
    """A function that puts a variant of the recording into the working directory."""
    monkeypatch.chdir(tmp_path)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)

    def unpack(variant="files"):
        write_program(variant, tmp_path)
        with tarfile.open(RECORDING / f"{variant}.tar.xz") as archive:
            archive.extractall(tmp_path)
        return json.loads((RECORDING / f"{variant}.json").read_text("utf-8"))

    return unpack


@pytest.fixture
def etcd(unpack, tmp_path):
    """A member with the keys of the recording, which soma.toml names."""
    unpack()
    with EtcdServer(tmp_path) as server:
        yield load_keys(server)


def load_keys(server, prefix=PREFIX):
    for key, value in json.loads(Path("etcd.json").read_text("utf-8")):
        server.put(key.replace(PREFIX, prefix), renewed(value) if "/#answers/" in key else value)
    configure(endpoints=[server.url])
    return server


def renewed(row):
    """Return a row as if it were written now, since a stored response expires after a day."""
    value, kind, written, expires = json.loads(row)
    now = int(time.time() * 1000)
    return json.dumps([value, kind, now, now + expires - written])


def configure(**keys):
    """Add keys to `[cluster]`, which is the last section of soma.toml."""
    with open("soma.toml", "a", encoding="utf-8") as manifest:
        manifest.writelines(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


def leave_etcd():
    manifest = Path("soma.toml")
    manifest.write_text(manifest.read_text("utf-8").partition("[cluster]")[0], "utf-8")


def back_up(nodes=NODES):
    return call_soma("backup-etcd", "shop.cell", *(f"--data={n}" for n in nodes), "-o", BACKUP)


def failure_of(done):
    assert done.code == 1, done.output
    assert not [*Path().glob("*backup*")]
    return done.err


def rows_of(table):
    header, *rows, _ = map(json.loads, BACKUP.read_text("utf-8").splitlines())
    number = [name for name, *_ in header["tables"]].index(table)
    return {row[1]: row[2] for row in rows if row[0] == number}


def store(node, table, key, value, kind="string"):
    """Write a row into a node's data directory, or with None delete it."""
    with closing(Database(Path(node))) as database:
        database.write({(table, key): None if value is None else (key, value, kind, 0, 0)})


def files_of(nodes):
    return {path: path.read_bytes() for node in nodes for path in Path(node).iterdir()}


def serve(name, url, *options):
    return ServedNode(Path.cwd(), name, url, *options, program=Path("shop.cell").absolute())


def assert_work_continues(node, expected, url):
    """Check the ids, and finish the jobs, timeouts and the workflow of the recording."""
    order = post(node, "/orders", {**ORDER, "code": "B1"}).body["result"]
    assert order > max(expected["ids"]["orders"])
    assert post(node, "/pages/new").body["result"] > max(expected["ids"]["pages"])
    assert node.request("POST", "/orders", ORDER).status == 409, "`unique` knows the stored codes"
    post(node, "/reviews/r1/approval")
    wait_until(lambda: node.get("/reviews/r1")[1] == "1", "the workflow continues")
    wait_until(lambda: node.get("/payments/2") == {"result": "expired"}, "the timeout runs")
    wait_until(lambda: node.get("/ticks")["result"] > expected["ticks"] + 2, "the timer runs")
    wait_until(lambda: "job 1" in node.get("/work")["done"], "the due job runs")
    assert node.get("/work")["holds"] == []
    post(node, "/repair")
    access = [node.address, "--database", url] if url else [node.bus]
    jobs = json.loads(call_soma("calls", "list", *access, "--json").check().out)
    assert jobs["stopped"] == 1
    assert any("far" in job["call"] for job in jobs["calls"])
    call_soma("calls", "retry", *access, "--all").check()
    wait_until(lambda: "fragile 1" in node.get("/work")["done"], "the dead job is retried")


@pytest.mark.slow
@needs_etcd
@pytest.mark.parametrize("variant", ["files", "encrypted"])
@pytest.mark.parametrize("backend", ["node", pytest.param("postgres", marks=needs_postgres)])
def test_every_value_of_the_recording_opens_through_its_backup(
    variant, backend, unpack, tmp_path, request
):
    expected = unpack(variant)
    # The recording of "encrypted" has the digest of an error, since `send_file` takes no Bytes.
    expected["shared"]["file"] = sha256(FILE).hexdigest()
    with EtcdServer(tmp_path) as server:
        before = load_keys(server).pairs(), files_of(NODES)
        done = back_up().check()
        assert (server.pairs(), files_of(NODES)) == before
    assert "only 'n2' has, in Desk.drafts, Shop.visits: " in done.err
    leave_etcd()
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    key = tmp_path / "n1" / "soma.key"
    with_key = ["--key-file", str(key)] if url and variant == "encrypted" else []
    data = tmp_path / "restored"
    call_soma("restore", BACKUP, "--data", data).check()
    if variant == "encrypted":
        shutil.copy(key, data)
    if url:
        call_soma("restore", BACKUP, "--database", url, *with_key).check()
        (data / "local-only").touch()
    with serve("a", url, "--data", str(data), *with_key) as node:
        assert observed(node.wait_ready(), expected["cookies"]) == expected["shared"]
        assert [node.get("/draft"), node.get("/visits")] == expected["local"]["n1"]
        assert_work_continues(node, expected, url)


@pytest.mark.slow
@needs_etcd
def test_the_nodes_that_join_a_restored_one_get_every_value(etcd, tmp_path):
    expected = json.loads((RECORDING / "files.json").read_text("utf-8"))
    back_up(reversed(NODES)).check()
    leave_etcd()
    call_soma("restore", BACKUP, "--data", "restored").check()
    with ExitStack() as stack:
        first = stack.enter_context(serve("a", "", "--data", str(tmp_path / "restored")))
        assert first.wait_ready().get("/draft") == expected["local"]["n3"][0]
        for name in "bc":
            node = stack.enter_context(serve(name, "", "--join", first.bus)).wait_ready()
        assert observed(node, expected["cookies"]) == expected["shared"]
        history = node.request("GET", "/__soma/entity/2", headers=OPERATOR).body["found"][0]
        assert history["history"][0]["state"] == "unpaid"


@pytest.mark.slow
@needs_etcd
def test_replicas_that_had_not_converged_are_merged(etcd):
    for node, hits in zip(NODES, (1, 20, 300), strict=True):
        store(node, "Audit.hits", "all", str(hits), "int")
        store(node, "Audit.hits#stamps", "all", f'0 0 \n[["{node}",1,{hits}]]')
    store("n2", "Audit.trail#log", "ffffffffffff000001n2", "only on n2")
    for node, value, version in (("n1", "1", "1 0 n1"), ("n2", None, "2 0 n2")):
        store(node, "Audit.pages", "deleted", value, "int")
        store(node, "Audit.pages#stamps", "deleted", version)
    back_up().check()
    assert rows_of("Audit.hits") == {"all": "321"}
    assert list(rows_of("Audit.trail#log").values()) == [
        *(f"p{n}" for n in range(2, 14)),
        "only on n2",
    ]
    assert rows_of("Audit.pages").keys() == {f"p{n}" for n in range(3, 14)}


@pytest.mark.slow
@needs_etcd
def test_all_pages_are_of_one_revision(etcd, monkeypatch):
    call = etcd_reader._call

    def call_and_write(*arguments):
        page = call(*arguments)
        etcd.put(f"{PREFIX}Shop.offers/tea", '["4","int",0,0]')
        return page

    monkeypatch.setattr(etcd_reader, "PAGE_KEYS", 7)
    monkeypatch.setattr(etcd_reader, "_call", call_and_write)
    back_up().check()
    assert rows_of("Shop.offers") == {"tea": "3"}
    assert len(rows_of("Shop.orders")) == 13


@pytest.mark.slow
@needs_etcd
def test_the_tables_of_another_version_are_kept(etcd):
    etcd.put(f"{PREFIX}Shop.former/a", '["1","int",0,0]')
    back_up().check()
    assert rows_of("Shop.former") == {"a": "1"}


@pytest.mark.slow
@needs_etcd
def test_no_incomplete_backup_is_written(etcd):
    assert "the data directories of n2, n3 are missing" in failure_of(back_up(["n1"]))
    assert "'n4' is not a data directory" in failure_of(back_up([*NODES, "n4"]))
    with closing(Database(Path("n2"))):
        assert "'n2' is in use by another process" in failure_of(back_up())
    store("n3", "#intent", "open", "[]", "json")
    assert "the node of 'n3' has an unfinished commit" in failure_of(back_up())
    etcd.put(f"{PREFIX}!node/n2", "{}")
    assert "nodes are still running (n2)" in failure_of(back_up())
    etcd.put(f"{PREFIX}Shop.labels/x", "not a row")
    assert "'/soma/shop/Shop.labels/x' in etcd is damaged" in failure_of(back_up())


@pytest.mark.slow
@needs_etcd
def test_a_wrong_prefix_is_rejected(etcd):
    etcd.put("/soma/other/Bank.accounts/a", '["1","int",0,0]')
    manifest = Path("soma.toml").read_text("utf-8")
    for prefix in ("/soma/typo/", "/soma/other/", "/soma/"):
        Path("soma.toml").write_text(manifest, "utf-8")
        configure(etcd_prefix=prefix)
        assert "check `etcd_prefix`" in failure_of(back_up())


def make_certificates():
    """Write an authority that is also the server's certificate, and a client's certificate.

    The latter has no common name, which etcd would take for a user.
    """
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    address = "-addext subjectAltName=IP:127.0.0.1"
    for words in (
        f"req -x509 {key} -days 2 -keyout ca.key -out ca.pem -subj /O=etcd {address}",
        f"req -new {key} -subj /O=soma -keyout client.key -out client.csr",
        "x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -in client.csr -out client.pem",
    ):
        subprocess.run(["openssl", *words.split()], check=True, capture_output=True, timeout=60)
    context = ssl.create_default_context(cafile="ca.pem")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain("client.pem", "client.key")
    return context


def require_login(server, prefix):
    """From now on, etcd admits only `root`, and `soma` to read the keys under `prefix`."""
    for user in ("root", "soma"):
        server.call("auth/user/add", name=user, password="secret")
        server.call("auth/role/add", name=user)
        server.call("auth/user/grant", user=user, role=user)
    keys = {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0")}
    server.call("auth/role/grant", name="soma", perm={"permType": "READ", **keys})
    server.call("auth/enable")


@pytest.mark.slow
@needs_etcd
def test_it_reads_with_tls_a_password_and_a_prefix_from_any_member(unpack, tmp_path, monkeypatch):
    unpack()
    options = "--cert-file ca.pem --key-file ca.key --client-cert-auth --trusted-ca-file ca.pem"
    with EtcdServer(tmp_path, *options.split(), tls=make_certificates()) as server:
        require_login(load_keys(server, "/own/"), "/own/")
        monkeypatch.setenv("SOMA_ETCD_ENDPOINTS", f"127.0.0.1:{free_port()}, {server.url}")
        configure(etcd_prefix="/own/")
        assert "CERTIFICATE_VERIFY_FAILED" in failure_of(back_up())
        configure(etcd_ca="ca.pem", etcd_cert="client.pem", etcd_key="client.key")
        monkeypatch.setenv("SOMA_ETCD_USER", "soma")
        monkeypatch.setenv("SOMA_ETCD_PASSWORD", "wrong")
        assert "authentication failed" in failure_of(back_up())
        monkeypatch.setenv("SOMA_ETCD_PASSWORD", "secret")
        back_up().check()
    assert len(rows_of("Shop.orders")) == 13


@pytest.mark.parametrize("command", ["check", "serve", "build"])
def test_a_manifest_that_selects_etcd_is_an_error(command, unpack):
    unpack()
    configure(endpoints=["http://127.0.0.1:2379"], etcd_prefix="/own/")
    done = call_soma(command, "shop.cell")
    assert done.code == 1
    assert "first run `soma backup-etcd`" in done.output
    assert "unknown key" not in done.output


def test_the_embedded_engine_may_still_be_named(soma_on):
    program = "cell A { on f() { 1 } }"
    assert soma_on(program, "run", "f", manifest='[cluster]\nengine = "embedded"').out == "1\n"
    assert "`engine`" in soma_on(program, "run", "f", manifest='[cluster]\nengine = "x"').err


@pytest.mark.slow
def test_a_node_does_not_start_with_what_remains_of_etcd(unpack, monkeypatch):
    unpack()
    leave_etcd()
    before = files_of(NODES)
    for command in ("serve shop.cell -p 0 --data n1", "migrate --check n1 shop.cell"):
        done = run_soma(*command.split())
        assert done.code != 0
        assert "'n1' is the data directory of a node whose strong memory is in etcd" in done.err
        assert "`soma backup-etcd`" in done.err
    with pytest.raises(SomaError, match="`soma backup-etcd`"):
        Database(Path("n1"), role="standalone")
    assert files_of(NODES) == before
    monkeypatch.setenv("SOMA_ETCD_ENDPOINTS", "127.0.0.1:2379")
    done = run_soma("serve", "shop.cell", "-p", "0", "--data", "new")
    assert (done.code, "`soma backup-etcd`" in done.err) == (2, True)
    assert not Path("new").exists()


def test_a_restore_warns_of_a_backup_without_the_rows_in_etcd(tmp_path):
    header = {"program": "shop", "node": "n1", "time": 0, "revision": 1, "proof": None}
    header |= {"tables": [], "ids": {}, "in_etcd": ["Shop.orders"]}
    (tmp_path / "backup").write_bytes(b"".join(file_chunks(header, [])))
    done = call_soma("restore", tmp_path / "backup", "--data", tmp_path / "data").check()
    assert "lacks all strong memory, which is in etcd: `soma backup-etcd`" in done.err
