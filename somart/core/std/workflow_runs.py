"""The builtin `hand_over`, which gives the run of a workflow to another user."""

from ..context.call_context import Identity
from ..errors import type_error
from ..txn.transaction import fetched, repeatable
from ..validation.claims import stated_request
from ..values import Value, text
from ..values.string_format import excerpt
from .web.authentication import user_and_roles
lazy from ..executor.app import current_app
lazy from ..executor.workflow_jobs import typed_id


async def hand_over(
    run: Value, workflow: Value, user: Value, roles: Value = None, claims: Value = None, *_: Value
) -> bool:
    """Let a run act as another user. Return False if no run of a user has this id."""
    app = current_app()
    flows = [*app.workflows.by_name.values()] if app.workflows else []
    named = [x for x in flows if workflow in (x.spec.name, f"{x.cell.soma_name}.{x.spec.name}")]
    if len(named) != 1:
        names = ", ".join(f"{flow.cell.soma_name}.{flow.spec.name}" for flow in flows) or "none"
        raise type_error(f"{excerpt(workflow)} does not name one workflow (workflows: {names})")
    (flow,) = named
    user, roles = user_and_roles("hand_over", (user, roles))
    identity = Identity.of(stated_request(app.spec, app.codecs, user, [*roles], claims))
    run = typed_id(flow.cell, flow.spec, text(run))
    return await fetched(repeatable, flow.hand_over, run, identity)
