"""What the parts of a node tell each other about a deploy. `schema/deploy.py` runs it."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, cast


class Peer(NamedTuple):
    """Another node that has not stopped in an orderly way. `version` is "" if it is unknown."""

    name: str
    version: str
    is_alive: bool = True


Census = Callable[[], Awaitable[Sequence[Peer] | None]]
"""Lists the other nodes, or returns None if there can be none. Raises SomaError."""


async def _alone() -> None:
    return None


@dataclass
class DeployLink:
    """The backend supplies the first four members, and the deploy the rest."""

    census: Census = _alone
    build_indexes: Callable[[Callable[[str], None]], Awaitable[None]] | None = None
    """Returns once the indexes on a database server are complete, and reports its progress."""
    publish: Callable[[], Awaitable[None]] | None = None
    """Shows this version to other tools, through SQL views."""
    announce_work: Callable[[], Awaitable[None]] | None = None
    """Tells the other nodes at once that this one `is_working`."""
    is_working: bool = False
    """Whether the node has started its timers and jobs, and has not stopped them."""
    version: str = ""
    is_open: bool = False
    """Whether another version may write. Migrations and validations wait until that ends."""
    serial: int = 0
    """Changes with each deploy."""
    status: dict[str, object] = field(default_factory=dict)
    complete: Callable[[bool], Awaitable[str]] | None = None
    """Completes the deploy, with True also beside live nodes. Raises SomaError."""

    @property
    def running_versions(self) -> list[str]:
        """The versions that have a live node, while a deploy is open."""
        nodes = cast("dict[str, list[str]]", self.status.get("versions", {}))
        return sorted(version for version in nodes if nodes[version])
