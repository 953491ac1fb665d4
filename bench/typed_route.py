"""Measures the CPU of a guarded, typed route with an error handler, in Soma and in FastAPI.

The servers take turns in short rounds, so that a change in the machine's speed affects all alike.
"""

import argparse
import json
import os
import secrets
import socket
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from uuid import UUID

import jwt
from browser_headers import browser_headers
from processes import HERE, Server, server
from serving import free_port

CLIENTS = 16
WAVES = 60
DRAFT = {
    "title": "Printer on fire",
    "priority": "urgent",
    "due": "2028-02-29",
    "tags": ["office", "hardware"],
    "estimate": 3,
}


def token(client: int, role: str = "agent") -> str:
    claims = {"iss": "tickets", "sub": f"u{client}", "exp": int(time.time()) + 600, "roles": [role]}
    return jwt.encode(claims, os.environ["TOKEN_SECRET"])


def request(client: int, number: int, bearer: str, draft: object) -> bytes:
    body = json.dumps(draft).encode()
    head = (
        f"PUT /tickets/{UUID(int=number)} HTTP/1.1\r\nAuthorization: Bearer {bearer}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    )
    return head.encode() + browser_headers(client, number) + b"\r\n" + body


def response(link: socket.socket) -> tuple[int, object]:
    received = b""
    while not received.endswith(b"}"):
        if not (more := link.recv(65_536)):
            raise ConnectionError("the server has closed the connection")
        received += more
    return int(received[9:12]), json.loads(received.partition(b"\r\n\r\n")[2])


def check_guards(target: Server) -> None:
    """Fail unless the server authenticates, authorizes and validates."""
    cases = {
        401: ("x", DRAFT),
        403: (token(0, "guest"), DRAFT),
        422: (token(0), DRAFT | {"title": ""}),
    }
    with socket.create_connection(("127.0.0.1", target.port), 30) as link:
        for status, (bearer, draft) in cases.items():
            link.sendall(request(0, 0, bearer, draft))
            assert response(link)[0] == status, (target.name, status)


def run_round(target: Server, tokens: list[str]) -> None:
    with ExitStack() as stack:
        address = "127.0.0.1", target.port
        links = [stack.enter_context(socket.create_connection(address, 30)) for _ in tokens]
        for wave in range(WAVES):
            for client, link in enumerate(links):
                link.sendall(request(client, wave * CLIENTS + client, tokens[client], DRAFT))
            for number, link in enumerate(links, wave * CLIENTS):
                assert response(link) == (200, {"id": str(UUID(int=number)), **DRAFT})


def start_servers(stack: ExitStack) -> list[Server]:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    soma = ["-m", "somac", "serve", str(HERE / "tickets/main.cell"), "--quiet"]
    peer = str(HERE / "peers/fastapi_tickets.py")
    commands = {
        "Soma": [*soma, "--data", str(folder / "data"), "-p", "PORT"],
        "FastAPI": [peer, "PORT"],
        "FastAPI, tokens cached": [peer, "PORT", "--cache"],
    }
    found = []
    for name, words in commands.items():
        port = free_port()
        command = [sys.executable, *(str(port) if word == "PORT" else word for word in words)]
        found.append(stack.enter_context(server(name, command, port, folder)))
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    rounds = parser.parse_args().rounds
    os.environ["TOKEN_SECRET"] = secrets.token_hex(32)
    tokens = [token(client) for client in range(CLIENTS)]
    with ExitStack() as stack:
        servers = start_servers(stack)
        for target in servers:
            check_guards(target)
            run_round(target, tokens)
        before = [target.cpu for target in servers]
        for target in servers * rounds:
            run_round(target, tokens)
        used = [target.cpu - start for target, start in zip(servers, before, strict=True)]
    for target, seconds in zip(servers, used, strict=True):
        micros = seconds / (rounds * WAVES * CLIENTS) * 1e6
        print(f"{target.name:24}{micros:5.0f} µs of CPU per request; Soma: {used[0] / seconds:.2f}")


if __name__ == "__main__":
    main()
