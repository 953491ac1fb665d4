"""nginx in front of a node, configured as docs/reference/deployment-files.md shows."""

import getpass
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.nodes import Node
from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.waiting import wait_until

PAGE = ROOT / "docs" / "reference" / "deployment-files.md"
NGINX = shutil.which("nginx", path="/usr/sbin:/usr/local/sbin:/usr/bin:/usr/local/bin")

needs_nginx = pytest.mark.skipif(NGINX is None, reason="needs the command `nginx`")

AROUND = """
daemon off;
master_process off;
pid PREFIX/pid;
user USER;
error_log PREFIX/error.log;
events {}
http {
    access_log off;
    client_body_temp_path PREFIX/body;
    proxy_temp_path PREFIX/proxy;
    fastcgi_temp_path PREFIX/fastcgi;
    uwsgi_temp_path PREFIX/uwsgi;
    scgi_temp_path PREFIX/scgi;
    proxy_cache_path PREFIX/cache keys_zone=pages:1m;
    upstream nodes { NODES }
    server {
        listen HOST:PORT;
        LOCATIONS
    }
}
"""


def configuration(folder: Path, port: int, nodes: list[Node], bare: bool, more: str) -> str:
    """Return the documented nginx configuration, adapted to these ports and to loopback."""
    shown = re.search(r"^```nginx\n(.*?)^```$", PAGE.read_text("utf-8"), re.M | re.S)
    assert shown is not None
    has_sockets = "websocket: listening" in nodes[0].wait_ready().log
    sockets = nodes[0].socket_port if has_sockets else nodes[0].port
    locations = shown[1].replace("127.0.0.1:8080", "nodes").replace(":8081", f":{sockets}")
    if bare:
        locations = locations.replace("//nodes", f"//{nodes[0].address}")  # it becomes the Host
        locations = re.sub(r"proxy_set_header .*", "", locations)
    text = AROUND.replace("PREFIX", str(folder)).replace("USER", getpass.getuser())
    text = text.replace("NODES", " ".join(f"server {node.address};" for node in nodes))
    if (folder / "tls.pem").exists():
        locations += f"ssl_certificate {folder}/tls.pem; ssl_certificate_key {folder}/tls.pem;"
        text = text.replace("PORT", "PORT ssl")
    return text.replace("PORT", str(port)).replace("LOCATIONS", more + locations)


@contextmanager
def nginx_before(
    running: Node,
    folder: Path,
    bare: bool = False,
    more: str = "",
    host: str = "127.0.0.1",
    others: Sequence[Node] = (),
) -> Iterator[int]:
    """Run nginx as a subprocess and yield its port. It uses TLS if `folder` has `tls.pem`.

    A `bare` one adds no headers. `more` has further directives for its server. Requests go to
    the `running` node and the `others` in turn.
    """
    port = free_port()
    file = folder / "nginx.conf"
    text = configuration(folder, port, [running, *others], bare, more)
    file.write_text(text.replace("HOST", host), "utf-8")
    process = subprocess.Popen([str(NGINX), "-p", str(folder), "-c", str(file)])

    def is_listening() -> bool:
        assert process.poll() is None, (folder / "error.log").read_text()
        with socket.socket() as client:
            return client.connect_ex((host, port)) == 0

    try:
        wait_until(is_listening, "nginx listens")
        yield port
    finally:
        process.terminate()
        process.wait(timeout=60)
