"""Machine-level faults for real nodes: network partitions, full disks and clock jumps.

Creating networks and disks requires root, and raises OSError without it.
"""

import os
import random
import secrets
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path

from tests.support.clusters import ClusterNode


def run(*words: str) -> None:
    """A command of the system. Raises OSError with what it says when it fails."""
    done = subprocess.run(words, capture_output=True, text=True, timeout=60)
    if done.returncode:
        raise OSError(f"{' '.join(words)}: {done.stderr.strip()}")


# --- disks ---------------------------------------------------------------------------------------


@contextmanager
def small_disk(folder: Path, megabytes: int) -> Iterator[None]:
    """A disk of that size in place of a folder."""
    if os.geteuid() != 0:
        raise OSError("only root can mount a small disk")
    folder.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", str(folder))
    try:
        yield
    finally:
        run("umount", "-l", str(folder))


@contextmanager
def full(folder: Path) -> Iterator[None]:
    """No room on the folder's disk, as long as the block lasts."""
    filler = folder / "filler"
    with filler.open("wb", buffering=0) as file:
        for piece in (b"x" * 65_536, b"x" * 512):
            with _until_full():
                while True:
                    file.write(piece)
    try:
        yield
    finally:
        filler.unlink()


@contextmanager
def _until_full() -> Iterator[None]:
    try:
        yield
    except OSError:
        return


# --- networks ------------------------------------------------------------------------------------


_SETTINGS = Path("/etc/netns")
"""Files under a namespace's name in this directory replace those in /etc."""

_NAT = """table ip nat {
    chain coming { type nat hook prerouting priority -100; iifname != "home" dnat to 192.168.7.2; }
    chain going { type nat hook postrouting priority 100; oifname != "home" masquerade; }
}"""


class Network:
    """A machine per node: network namespaces on a bridge, which the test is on as well."""

    def __init__(self) -> None:
        if os.geteuid() != 0:
            raise OSError("only root can make network namespaces")
        if shutil.which("ip") is None:
            raise OSError("the command `ip` is missing (iproute2)")
        self._tag = f"s{secrets.token_hex(3)}"  # the system takes its time to forget names
        rng = random.SystemRandom()  # concurrent test runs must not choose the same network
        self._net = f"10.{rng.randrange(60, 250)}.{rng.randrange(250)}"
        self._spaces: list[str] = []
        self.own = f"{self._net}.254"
        """The address of the test itself."""
        run("ip", "link", "add", self._tag, "type", "bridge")
        run("ip", "addr", "add", f"{self.own}/24", "dev", self._tag)
        run("ip", "link", "set", self._tag, "up")

    def machine(self) -> tuple[str, str]:
        """A new namespace, and its address."""
        number = len(self._spaces) + 1
        space, address = f"{self._tag}n{number}", f"{self._net}.{number}"
        outer, inner = f"{self._tag}o{number}", f"{self._tag}i{number}"
        run("ip", "netns", "add", space)
        self._spaces.append(space)
        run("ip", "link", "add", outer, "type", "veth", "peer", "name", inner)
        run("ip", "link", "set", inner, "netns", space)
        run("ip", "link", "set", outer, "master", self._tag, "up")
        inside = ("ip", "netns", "exec", space, "ip")
        run(*inside, "addr", "add", f"{address}/24", "dev", inner)
        run(*inside, "link", "set", inner, "up")
        run(*inside, "link", "set", "lo", "up")
        return space, address

    def machine_on_ipv6(self) -> tuple[str, str]:
        """Create a machine with an IPv6 address."""
        prefix = f"fd00:{self._tag[1:4]}:{self._tag[4:]}:"
        run("ip", "addr", "replace", f"{prefix}:ffff/64", "dev", self._tag, "nodad")
        space, _ = self.machine()
        number = len(self._spaces)
        address = str(ip_address(f"{prefix}:{number}"))
        device = f"{self._tag}i{number}"
        run("ip", "-n", space, "addr", "add", f"{address}/64", "dev", device, "nodad")
        return space, address

    def behind_nat(self) -> tuple[str, str]:
        """A new namespace, and the address of its router, which passes connections on. All that are
        made like this have the same address of their own."""
        router, outer = self.machine()
        space = f"{router}h"
        run("ip", "netns", "add", space)
        self._spaces.append(space)
        run(
            "ip",
            "-n",
            router,
            "link",
            "add",
            "home",
            "type",
            "veth",
            "peer",
            "home",
            "netns",
            space,
        )
        for where, address in ((router, "192.168.7.1"), (space, "192.168.7.2")):
            run("ip", "-n", where, "addr", "add", f"{address}/24", "dev", "home")
            run("ip", "-n", where, "link", "set", "home", "up")
        run("ip", "-n", space, "link", "set", "lo", "up")
        run("ip", "-n", space, "route", "add", "default", "via", "192.168.7.1")
        run("ip", "netns", "exec", router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        run("ip", "netns", "exec", router, "nft", _NAT)
        return space, outer

    def name(self, addresses: Mapping[str, str]) -> None:
        """On all machines that there are, these names lead to these addresses."""
        lines = [f"{address} {name}\n" for name, address in addresses.items()]
        for space in self._spaces:
            (_SETTINGS / space).mkdir(parents=True, exist_ok=True)
            (_SETTINGS / space / "hosts").write_text("".join(["127.0.0.1 localhost\n", *lines]))

    def cut(self, one: ClusterNode, other: ClusterNode, healed: bool = False) -> None:
        """Nothing gets from one node to the other any more, in both directions."""
        self.mute(one, other, healed)
        self.mute(other, one, healed)

    def mute(self, here: ClusterNode, there: ClusterNode, healed: bool = False) -> None:
        """Nothing gets from here to there any more; what comes the other way does."""
        verb = "del" if healed else "add"
        words = ("ip", "netns", "exec", here.namespace, "ip", "route", verb)
        run(*words, "blackhole", f"{there.host}/32")

    def remove(self) -> None:
        for space in self._spaces:
            subprocess.run(["ip", "netns", "del", space], capture_output=True, timeout=60)
            shutil.rmtree(_SETTINGS / space, ignore_errors=True)
        subprocess.run(["ip", "link", "del", self._tag], capture_output=True, timeout=60)


# --- clocks --------------------------------------------------------------------------------------


FAKETIME = "faketime/libfaketimeMT.so.1"


class WallClock:
    """A node's wall clock, which can be set at any time (libfaketime). Its monotonic one goes on:
    that is all that a machine whose time is corrected would see."""

    def __init__(self, file: Path) -> None:
        found = sorted(Path("/usr/lib").glob(f"*/{FAKETIME}")) or [Path("/usr/lib") / FAKETIME]
        if not found[0].exists():
            raise OSError("libfaketime is missing (Debian's package faketime)")
        self._file = file
        self.environment = {
            "LD_PRELOAD": str(found[0]),
            "FAKETIME_TIMESTAMP_FILE": str(file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            # Else threads that wait for Python's lock spin instead.
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        }
        file.parent.mkdir(parents=True, exist_ok=True)
        self.jump(0)

    def jump(self, seconds: int) -> None:
        """From now on the clock differs by so much from the true one."""
        fresh = self._file.with_suffix(".new")
        fresh.write_text(f"{seconds:+d}\n", encoding="utf-8")
        fresh.replace(self._file)
