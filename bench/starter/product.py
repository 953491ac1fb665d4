"""Creates the product starter, and signs up its users through its own routes."""

import http.client
import json
import os
import re
import socket
from contextlib import contextmanager
from functools import partial
from urllib.parse import parse_qs

from operations import User, request
from processes import wait_for

PASSWORD = "several odd words here"


def create_product(rig):
    """Run `soma new`, and return the path of the program."""
    os.environ["PYTHONUNBUFFERED"] = "1"  # `sign_up` reads the mail that a node prints
    rig.soma("new", "starter", "-t", "product")
    return rig.folder / "starter" / "main.cell"


@contextmanager
def connection_to(node):
    """Yield a function that sends a request, and returns the response's headers and body."""
    with socket.create_connection(("127.0.0.1", node.server.port), timeout=120) as link:
        yield partial(_exchange, link)


def _exchange(link, data):
    link.sendall(data)
    with http.client.HTTPResponse(link) as response:
        response.begin()
        body = response.read()
    if response.status >= 300:
        raise OSError(f"{data[:60]}: {response.status} {body}")
    return response.headers, body


def sign_up(node, number):
    """Return a new user, who owns an organisation."""

    def post(path, cookie, body):
        with connection_to(node) as send:
            return send(request("POST", path, cookie, body))

    email = f"user{number}@example.org"
    post("/api/password-links", None, {"email": email})
    mail = re.compile(rf"Mail to {email}.*#(\S+)\n")
    link = wait_for(lambda: mail.search(node.server.log.read_text()), "the mail", 120)
    form = {"email": email, "token": parse_qs(link[1])["token"][0], "password": PASSWORD}
    # The job prints the mail before it stores the token's hash.
    headers, _ = wait_for(lambda: post("/api/password", None, form), "the link to work", 120)
    cookie = headers["Set-Cookie"].partition(";")[0]
    _, org = post("/api/orgs", cookie, {"name": f"Org {number}"})
    return User(cookie, json.loads(org)["id"])
