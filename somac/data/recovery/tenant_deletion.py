"""Tells the deletion of a tenant from the changes before it (design/schemas.md).

Here it begins at 12:00, so note 1 stays deleted, and the organisation gets its owner back:

    11:00  delete_note  deletes note 1
    12:00  delete_org   clears the owner, deletes the members, and enqueues erase_org
    12:01  erase_org    deletes note 2, and then the organisation
"""

from collections.abc import Iterable
from operator import attrgetter

from somart.core.base import limits
from somart.core.context.call_context import BY_HAND
from somart.data_commands.row_deletions import Change, DeletedRow

from ...frontend.program import Program
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.jobs import job_targets


class TenantDeletion:
    """The calls that have deleted the row `root`, among the changes of its tenant's `rows`."""

    def __init__(self, program: Program, root: DeletedRow, rows: Iterable[DeletedRow]) -> None:
        last = root.changes[0]
        self._restored_at = root.restored_at
        starters, jobs = _handlers_behind(program, last.handler)
        self._handlers = starters | jobs
        changes = [change for row in rows for change in row.changes if change.at <= last.at]
        changes.sort(key=attrgetter("at"), reverse=True)
        if first_call := [change for change in changes if change.handler in starters]:
            self.start = _start_of_last_call(first_call)
        else:
            self.start = min(change.at for change in changes if change.handler in jobs)

    def includes(self, row: DeletedRow) -> bool:
        """Return whether a row was deleted with the tenant."""
        deletion = row.changes[0]
        if self._restored_at and deletion.at > self._restored_at:
            return False
        return deletion.at > self.start or self._has_made(deletion)

    def first_change(self, row: DeletedRow) -> Change:
        """Return the change that has replaced the row as it was before the tenant's deletion."""
        first, *updates = row.changes
        for update in updates:
            # All commands of an operator have the same handler, so these may be unrelated.
            if update.handler == BY_HAND or not (update.is_converted and self._has_made(update)):
                break
            first = update
        return first

    def _has_made(self, change: Change) -> bool:
        return change.at >= self.start and change.handler in self._handlers


def _start_of_last_call(changes: list[Change]) -> int:
    """Return when the call of the first change began. History does not name transactions."""
    last = changes[0]
    start = last.at
    for change in changes:
        if start - change.at > limits.RECOVERY_CALL_GAP_MS:
            break
        if (change.handler, change.by) == (last.handler, last.by):
            start = change.at
    return start


def _handlers_behind(program: Program, name: str | None) -> tuple[set[str | None], set[str | None]]:
    """Return the handlers whose call can lead to one of `name`, and the jobs that they start."""
    graph, targets = call_graph(program), job_targets(program)

    def enqueuers(job: Body) -> list[Body]:
        return graph.reaching(
            body for body in graph.bodies if any(to.root is job.root for to in jobs_of(body))
        )

    def jobs_of(body: Body) -> list[Body]:
        return targets.get(id(body.root), [])

    named = [body for body in graph.bodies if body.kind == "handler" and body.name == name]
    leading = graph.reachable(named, enqueuers)
    jobs: set[str | None] = {job.name for body in graph.reachable(leading) for job in jobs_of(body)}
    return {name, *(body.name for body in leading)} - jobs, jobs
