"""Nodes on etcd as real processes."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from tests.support.commands import SOMA
from tests.support.nodes import Node

MANIFEST = """
[package]
name = "pricing"

[cluster]
engine = "etcd"
etcd_prefix = "/soma/processes/"
"""


class EtcdNode(Node):
    """`soma serve` of a folder's `app.cell`. It is ready once it is created."""

    def __init__(self, folder: Path, name: str, endpoints: tuple[str, ...], *options: str) -> None:
        command = [*SOMA, "serve", "app.cell", "-p", "0", "--data", name, "--node-id", name]
        environment = {**os.environ, "SOMA_ETCD_ENDPOINTS": ",".join(endpoints)}
        super().__init__([*command, *options], name, cwd=folder, env=environment)
        try:
            self.wait_ready()
        except AssertionError:
            self.kill()
            raise

    def call(self, handler: str, **args: Any) -> tuple[int, Any]:
        return self.request("POST", f"/{handler}", args)[:2]

    def repeat(self, key: str, handler: str, **args: Any) -> tuple[int, Any]:
        return self.request("POST", f"/{handler}", args, {"Idempotency-Key": key})[:2]
