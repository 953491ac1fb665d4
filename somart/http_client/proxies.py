"""Choose the proxy for a URL from the environment, by curl's conventions."""

from collections.abc import Mapping
from ipaddress import ip_address, ip_network


class ProxyError(ValueError):
    """A proxy variable cannot be used. The message omits its value, which may hold a password."""


def proxy_for(scheme: str, host: str, port: int, environment: Mapping[str, str]) -> str | None:
    """Return the URL of the proxy, or None for a direct connection. Raises ProxyError."""
    for name in (f"{scheme}_proxy", "all_proxy"):
        if proxy := _variable(environment, name):
            break
    else:
        return None
    exceptions = _variable(environment, "no_proxy").lower().replace(",", " ").split()
    if any(_matches(entry, host.lower().rstrip("."), port) for entry in exceptions):
        return None
    if "://" not in proxy:
        return f"http://{proxy}"
    if not proxy.lower().startswith(("http://", "https://")):
        raise ProxyError(
            f"{name.upper()} is not an http:// or https:// proxy, and others such as SOCKS are not "
            f"supported; change it, or add {host} to NO_PROXY"
        )
    return proxy


def _variable(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name, environment.get(name.upper(), "")).strip()


def _matches(entry: str, host: str, port: int) -> bool:
    """Return whether a NO_PROXY entry covers a host.

    An entry is `*`, a domain, an address or a network, each with an optional port.
    """
    entry = entry.rpartition("://")[2].rstrip("/")
    name, colon, only_port = entry.rpartition(":")
    if colon and (":" not in name or name.endswith("]")):
        if only_port != str(port):
            return False
        entry = name
    if entry == "*":
        return True
    try:
        address = ip_address(host)
    except ValueError:
        domain = entry.lstrip("*").strip(".")
        return host == domain or host.endswith(f".{domain}")
    try:
        return address in ip_network(entry.replace("[", "").replace("]", ""), strict=False)
    except ValueError:
        return False
