"""Tests stored rows and jobs against their declared types, which each write enforces itself."""

from collections.abc import Sequence
from typing import Any

from ..errors import SomaError
from ..model.job_parameters import bind_arguments
from ..model.stored_types import TypeName
from ..storage.interface import TRANSIENT
from ..storage.rows import Key, TableEntry
from ..txn.outbox.job_outbox import decode_job
from ..txn.transaction import fetched
from ..validation.codecs import Codecs
from ..validation.violations import ConstraintViolation
from ..values.json_codec import looks_like_json
from .constraint import Check, Source


class TypeCheck(Check):
    """Each row has a type, including its constraints."""

    def __init__(self, sources: Sequence[Source], codecs: Codecs, declared: TypeName) -> None:
        self.sources, self._codecs, self._declared = sources, codecs, declared
        self.has_other_types = False
        """Whether some row has had a worse problem than a violated constraint."""

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        if type(entry.value) is str and entry.value and self._declared.name != "String":
            entry = TableEntry(looks_like_json(entry.value))  # as `get` does
        row = source.value(entry)
        try:
            await fetched(self._codecs.checked, row, source.name, self._declared.text)
        except SomaError as error:
            if error.kind in TRANSIENT:
                raise
            self.has_other_types |= not isinstance(error, ConstraintViolation)
            return f"is violated ({error.message.partition(': ')[2]})"
        return ""


class JobCheck(Check):
    """The arguments of each waiting job satisfy their constraints."""

    def __init__(self, app: Any) -> None:
        self.sources = [Source("jobs", table) for table in app.outboxes.values()]
        self._app = app
        self._handlers = {
            info.was or f"{path}.{info.name}": info
            for path, cell in app.cells.items()
            for info in cell.soma_handlers.values()
        }

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        job = decode_job(entry.value)
        if (info := self._handlers.get(self._app.own_queue(job.queue))) is None:
            return ""
        try:
            job = await fetched(self._app.job_conversions.current, key, job)
            args = bind_arguments(info, job.params, job.args)
            await fetched(self._app.job_arguments.validated, info, args)
        except ConstraintViolation as error:
            return f"assumes valid arguments in jobs ({error.public_message})"
        except SomaError as error:  # a job with other types fails without running
            if error.kind in TRANSIENT:
                raise
        return ""
