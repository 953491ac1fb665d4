"""The failed HTTP requests of a job's transaction, and whether its code has tested them.

A response is a plain Map, so generated code calls `tested` wherever a job reads a `status` or an
`error`. An attempt that ends with an untested failure has failed (design/jobs.md).
"""

from ...context.external_effects import is_in_job
from ...model.http_options import OUTCOME_FIELDS
from ...values import Value
from ..transaction import CURRENT

Response = dict[str, Value]

_IDENTIFYING = (*OUTCOME_FIELDS, "url")


class FailedRequests:
    """The responses by their ids, oldest first. Keeping the tested ones reserves their ids."""

    def __init__(self) -> None:
        self.untested: dict[int, Response] = {}
        self._tested: dict[int, Response] = {}

    def note_read(self, value: Response, field: str) -> None:
        """Note that code has read a field of a Map, which may be a response or a copy of one."""
        if value.get(field) is None or id(value) in self._tested:
            return  # `error` says nothing about a 500, whose response has none
        if id(value) in self.untested:
            self._tested[id(value)] = self.untested.pop(id(value))
            return
        for key, response in list(self.untested.items()):
            if _is_copy(value, response):
                self._tested[key] = self.untested.pop(key)


def _is_copy(value: Response, response: Response) -> bool:
    if value is response.get("body"):  # many services repeat the status there
        return False
    return all(value[field] == response.get(field) for field in _IDENTIFYING if field in value)


def failed_request(response: Response) -> Response:
    """Note that a request has failed, and return its response."""
    transaction = CURRENT.get(None)
    if transaction is not None and is_in_job():
        if transaction.failed_requests is None:
            transaction.failed_requests = FailedRequests()
        transaction.failed_requests.untested[id(response)] = response
    return response


def tested[T](value: T, field: str) -> T:
    """Note that code reads `field` of a value, or of the items of a List, and return the value."""
    transaction = CURRENT.get(None)
    if transaction is not None and transaction.failed_requests is not None:
        items = value if isinstance(value, list) else [value]
        for item in items:
            if type(item) is dict:
                transaction.failed_requests.note_read(item, field)
    return value


def untested_failure() -> Response | None:
    """Return the response to the first failed request that no code has tested, or None."""
    failures: FailedRequests | None = CURRENT.get().failed_requests
    return None if failures is None else next(iter(failures.untested.values()), None)
