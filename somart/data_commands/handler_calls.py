"""Lets the code of `soma eval` call the running program's handlers, within its own transaction."""

from collections.abc import Mapping
from inspect import isawaitable

from ..core.errors import SomaError
from ..core.txn.cell import Cell
from ..core.txn.outcomes.error_responses import with_error_rollback
from ..core.txn.transaction import drive
from ..core.validation.claims import check_guards
from ..core.validation.handler_signature import ContractRegistry
from ..core.validation.python_arguments import arguments_of
from ..core.validation.request_type import COMMAND_LINE, request_value, with_request
from ..core.values import Value
from ..core.values.from_python import to_python
lazy from ..core.executor.app import App


class HandlerCalls:
    """Stands in for the cell's `delegate`, into which the compiler has turned each call.

    Handlers were compiled for their declared types, so arguments are validated like a client's.
    Access rules apply if there is a `request` of a stated caller.
    """

    def __init__(self, app: App, cell: Cell, request: Mapping[str, Value] | None) -> None:
        self._app, self._cell, self._request = app, cell, request
        self._contracts = ContractRegistry(app.spec, app.codecs)

    def delegate(self, cell: str, handler: str, *args: Value) -> Value:
        """Call a handler that does not wait. Raises SomaError."""
        return drive(self._call(cell, handler, args), handler)

    async def delegate_async(self, cell: str, handler: str, *args: Value) -> Value:
        """Call any handler. Raises SomaError."""
        result = self._call(cell, handler, args)
        return await result if isawaitable(result) else result

    def _call(self, cell: str, handler: str, args: tuple[Value, ...]) -> Value:
        info, method = self._app.lookup(cell, handler, near=self._cell)
        if info.steps or info.outside:
            reason = "uses `each`" if info.steps else "is [outside]"
            raise SomaError(f"'{handler}' {reason}, but soma eval is one transaction")
        if self._request is not None:
            check_guards(info, self._request)
        given = arguments_of(self._contracts.of(info), [*map(to_python, args)], {})
        method = with_error_rollback(info, method)
        return method(*with_request(info, given, self._request or request_value(COMMAND_LINE)))
