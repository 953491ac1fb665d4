"""Decides which addresses a request with an untrusted URL may reach.

The networks are listed here, because `is_global` of `ipaddress` differs between versions of Python.
"""

import socket
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

_NOT_PUBLIC = tuple(
    ip_network(network)
    for network in (
        "0.0.0.0/8",  # this host
        "10.0.0.0/8",  # private
        "100.64.0.0/10",  # carrier-grade NAT, and many overlay networks
        "127.0.0.0/8",  # loopback
        "168.63.129.16/32",  # Azure's services for the virtual machine
        "169.254.0.0/16",  # link-local, with the metadata service of most clouds
        "172.16.0.0/12",  # private
        "192.0.0.0/24",  # protocol assignments
        "192.0.2.0/24",  # documentation
        "192.88.99.0/24",  # 6to4 relays
        "192.168.0.0/16",  # private
        "198.18.0.0/15",  # benchmarks
        "198.51.100.0/24",  # documentation
        "203.0.113.0/24",  # documentation
        "224.0.0.0/3",  # multicast, reserved and broadcast
        "2001::/23",  # protocol assignments, with Teredo's tunnels to IPv4
        "2001:db8::/32",  # documentation
        "2002::/16",  # 6to4 tunnels to IPv4
        "3fff::/20",  # documentation
    )
)
_GLOBAL_UNICAST = ip_network("2000::/3")
_IPV4_INSIDE = (ip_network("::ffff:0:0/96"), ip_network("64:ff9b::/96"))
"""Mapped addresses and those of NAT64 reach the IPv4 address in their last four bytes."""


class NotPublic(Exception):
    """A host is not on the public internet. The message never tells what its name resolves to."""

    def __init__(self, host: str) -> None:
        super().__init__(f"{host} is not a public address")


def is_public(address: IPv4Address | IPv6Address) -> bool:
    """Return whether an address belongs to a host on the public internet."""
    if isinstance(address, IPv6Address):
        if any(address in network for network in _IPV4_INSIDE):
            return is_public(IPv4Address(address.packed[-4:]))
        if address.scope_id or address not in _GLOBAL_UNICAST:
            return False
    return not any(address in network for network in _NOT_PUBLIC)


def may_be_public(host: str) -> bool:
    """Return whether a host can be public, as far as that shows without resolving its name."""
    name = host.lower().rstrip(".")
    try:
        # `inet_aton` also reads forms such as `127.1` and `0x7f000001`, as resolvers do.
        return is_public(ip_address(name if ":" in name else socket.inet_aton(name)))
    except OSError, ValueError:
        return name.rpartition(".")[2] != "localhost"
