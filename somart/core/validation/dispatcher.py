"""The rules for calls from outside the program: visibility, guards and validation.

HTTP, WebSocket, the bus and `subscribe` differ only in how they identify the caller and encode the
arguments. No I/O. See design/serving.md.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from ..errors import SomaError, no_handler
from ..model.program_spec import HandlerInfo
from ..txn.program import ProgramSpec, served_cell
from ..values import Value
from .codecs import Codecs
from .handler_signature import ContractRegistry, ValidationError, start_hook
from .request_type import BUS, request_value, with_request

SIGNATURE, USER, ROLE = "signature", "user", "role"
HOW_TO_SERVE = "to serve a handler, give it a route or declare it as a `signal` in a `face`"


class Principal(NamedTuple):
    """What a transport has verified about a caller.

    A peer is a program that has proved the bus's secret or certificate. It passes every guard.
    """

    user: str | None = None
    roles: Collection[str] = ()
    is_signed_by: Callable[[Sequence[str]], bool] = lambda _senders: False
    is_peer: bool = False


class Denial(NamedTuple):
    """What a caller lacks: a SIGNATURE, a USER or a ROLE, with the names that would do."""

    missing: str
    names: tuple[str, ...] = ()


def denial(handler: HandlerInfo, caller: Principal) -> Denial | None:
    """Return the first of a handler's guards that a caller fails, or None."""
    access = handler.access
    if access is None or caller.is_peer:
        return None
    for senders in access.signer_groups:
        if not caller.is_signed_by(senders):
            return Denial(SIGNATURE, senders)
    if (access.user or access.roles) and caller.user is None:
        return Denial(USER)
    for roles in access.role_groups:
        if not any(role in caller.roles for role in roles):
            return Denial(ROLE, roles)
    return None


def visible_handlers(handlers: Mapping[str, HandlerInfo], is_served: bool) -> list[HandlerInfo]:
    """Return the handlers of a cell that external callers can reach."""
    hook = start_hook(handlers) if is_served else None
    return [info for name, info in handlers.items() if name != hook and not info.private]


class Dispatcher:
    """The handlers that a program publishes, by cell and name, and their contracts."""

    def __init__(
        self, spec: ProgramSpec, served: str | None = None, codecs: Codecs | None = None
    ) -> None:
        default = served_cell(spec)
        self.served = served or ("" if default is None else default.soma_name)
        self.contracts = ContractRegistry(spec, codecs)
        self.handlers: dict[tuple[str, str], HandlerInfo] = {}
        self._cells: list[str] = []
        for cell in spec.live:
            if (name := cell.soma_name) not in self._cells:  # a name means its first cell
                self._cells.append(name)
                visible = visible_handlers(cell.soma_handlers, name == self.served)
                self.handlers |= {(name, info.name): info for info in visible}

    @property
    def for_clients(self) -> dict[tuple[str, str], HandlerInfo]:
        """The handlers that are served over HTTP or WebSocket. The bus reaches all `handlers`."""
        return {key: info for key, info in self.handlers.items() if not info.unserved}

    def find(self, name: str, any_cell: bool) -> str:
        """Return the cell that handles a message. Raises SomaError if none does."""
        cells: Iterable[str] = self._cells if any_cell else (self.served,)
        for cell in cells:
            if (cell, name) in self.handlers:
                return cell
        raise no_handler(name, "the bus")

    def admit(self, cell: str, name: str, caller: Principal, args: Sequence[Value]) -> list[Value]:
        """Authorize another program's message and return the validated arguments.

        A request parameter always identifies the bus as the caller, whatever the sender supplied.
        Raises SomaError or ValidationError.
        """
        info = self.handlers[cell, name]
        if denial(info, caller) is not None:
            raise SomaError(f"the handler is [{info.access}], and the sender is not authenticated")
        contract = self.contracts.of(info)
        if not info.requests:
            return contract.values(args)
        try:
            valid = contract.values(args)
        except ValidationError:  # the sender may have included a request, as local calls do
            named = list(zip(info.params, args, strict=False))
            requests = [value for param, value in named if param in info.requests]
            if not info.takes(len(args)) or {*map(type, requests)} != {dict}:
                raise
            valid = contract.values([value for param, value in named if param not in info.requests])
        return with_request(info, valid, request_value(BUS))
