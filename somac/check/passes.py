"""The checker's passes and the order in which they run."""

from collections.abc import Callable, Iterator

from ..analyses.lost_types.operations import lost_types
from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program, sections
from ..manifest import Manifest
from ..resolve.access.policies import policies_of
from ..resolve.code.jobs import job_calls
from .context import CheckContext
from .contracts.face_contracts import check_faces, check_interior
from .contracts.granted_rights import check_fixed_roles, check_self_grants
from .contracts.identity_handlers import check_identity_handlers
from .contracts.open_logins import check_open_logins
from .contracts.operator_role import check_operator_role
from .contracts.policies import check_policies
from .contracts.promise_checks import check_promises
from .contracts.route_access import check_route_access
from .contracts.row_histories import check_row_histories
from .contracts.rule_checks import check_rules
from .contracts.sent_secrets import check_sent_secrets
from .contracts.settings import check_settings
from .contracts.tenant_jobs import check_tenant_jobs
from .contracts.tenants import check_tenant, without_tenant_handlers
from .contracts.unguarded_changes import check_expiring_rows, check_merged_invariants
from .contracts.user_names import check_user_names
from .contracts.verify_settings import check_verify_config
from .effects.attempts import check_attempts
from .effects.determinism import check_determinism
from .effects.each_loops import check_steps
from .effects.jobs import advise_later, advise_progress, check_job_timeouts, check_later
from .effects.nontransactional_effects import (
    check_idempotency,
    check_irrevocable,
    check_outside_calls,
)
from .effects.plain_secrets import check_plain_secrets
from .effects.schedules import check_times
from .effects.workflows import check_workflows, worded_in_steps
from .handlers.advice import advise, check_invariants, check_requires, check_start_hooks
from .handlers.foreign_operators import check_confusable_syntax
from .handlers.python_handlers import check_python
from .handlers.unused_expressions import check_stray
from .http.blamed_inputs import check_blamed_inputs
from .http.button_posts import check_button_posts
from .http.control_names import check_control_names
from .http.edit_forms import check_edit_forms
from .http.html_escaping import check_markup
from .http.login_limits import check_login_limits
from .http.routes import check_routes, check_token_issuer
from .http.translations import advise_translations, check_currencies
from .names.ambiguous_names import check_ambiguous_names
from .names.duplicate_declarations import check_structure
from .names.import_order import check_import_order
from .names.interpolations import check_interpolations
from .names.name_errors import check_names
from .names.unknown_annotations import check_annotations
from .names.visibility import check_helper_calls, check_promoted_helpers, check_visibility
from .state_machines.transitions import check_state_comparisons, check_state_machines
from .storage.erased_fields import check_erased_fields
from .storage.former_names import check_former_names
from .storage.id_uses import check_id_uses
from .storage.migrations import check_migrations, with_written_names
from .storage.query_costs import check_queries
from .storage.scale import check_program_scale, check_scale, check_single_shard
from .storage.slot_properties import check_key_components, check_slots
from .storage.streamed_files import check_streamed_files
from .storage.unique_constraints import check_unique
from .storage.unshared_cells import check_unshared_cells
from .traps.passes import unreported_traps, without_consequences
from .traps.request_urls import without_weaker_advice
from .types.computed_names import check_computed_names, without_listed_names
from .types.constraints import check_constraints
from .types.declared_types import check_decimals, check_types
from .types.literal_types import check_values
from .types.sum_types import check_sum_types
from .types.time_units import check_time_units
from .types.type_advice import check_type_misuse
from .types.type_errors import with_type_errors
lazy from .contracts.hidden_rows import check_hidden_rows
lazy from .effects.outliving_jobs import check_outliving_jobs

CellPass = Callable[[n.Cell, CheckContext], Iterator[Diagnostic]]


def check_properties(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check the properties of each slot."""
    yield from check_slots(cell)
    yield from check_key_components(cell, context.program)


def check_children(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check the interior, then run all cell passes on each plain cell in it."""
    yield from check_interior(cell, context)
    for interior in sections(cell, n.Interior):
        for child in interior.cells:
            if child.kind == "cell":
                yield from check_cell(child, context)


def check_read_policies(context: CheckContext) -> Iterator[Diagnostic]:
    """Report what the policies hide from checks and loops. Those analyses take long to import."""
    if policies_of(context.program):
        yield from check_hidden_rows(context)


def check_awaited_jobs(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the jobs that outlive their state. That analysis takes long to import too."""
    if context.machines and job_calls(context.program):
        yield from check_outliving_jobs(context)


CELL_PASSES: tuple[CellPass, ...] = (
    check_structure,
    check_properties,
    check_unique,
    check_annotations,
    check_children,
    check_determinism,
    check_faces,
    check_promises,
    check_scale,
)

PROGRAM_PASSES: tuple[Callable[[CheckContext], Iterator[Diagnostic]], ...] = (
    check_verify_config,
    check_types,
    check_constraints,
    check_former_names,
    check_decimals,
    check_values,
    check_steps,
    check_migrations,
    check_later,
    check_workflows,
    check_plain_secrets,
    check_sent_secrets,
    check_single_shard,
    check_program_scale,
    check_unshared_cells,
    check_id_uses,
    check_streamed_files,
    check_python,
    check_routes,
    check_button_posts,
    check_edit_forms,
    check_erased_fields,
    check_blamed_inputs,
    check_attempts,
    check_control_names,
    check_token_issuer,
    check_login_limits,
    check_identity_handlers,
    check_user_names,
    check_operator_role,
    check_open_logins,
    check_fixed_roles,
    check_names,
    check_interpolations,
    check_markup,
    check_state_machines,
    check_requires,
    check_times,
    check_computed_names,
    check_time_units,
    check_job_timeouts,
    advise,
    check_start_hooks,
    check_irrevocable,
    check_route_access,
    advise_later,
    check_outside_calls,
    advise_progress,
    check_idempotency,
    check_awaited_jobs,
    check_stray,
    check_type_misuse,
    check_confusable_syntax,
    check_state_comparisons,
    check_ambiguous_names,
    check_visibility,
    check_helper_calls,
    check_promoted_helpers,
    check_import_order,
    check_invariants,
    check_row_histories,
    check_rules,
    check_expiring_rows,
    check_merged_invariants,
    check_policies,
    check_tenant,
    check_tenant_jobs,
    check_read_policies,
    check_self_grants,
    check_settings,
    check_currencies,
    advise_translations,
)


def check_cell(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Yield all diagnostics for one cell."""
    for find in CELL_PASSES:
        yield from find(cell, context)


def check(program: Program, manifest: Manifest, warns: bool = True) -> tuple[Diagnostic, ...]:
    """Return all diagnostics for a program in pass order, with most advice last."""
    return Checker(program, manifest, warns).diagnostics()


class Checker:
    """Checks a program in two phases, so that an editor can show most errors early.

    The slow phase plans the queries and searches for lost types.
    """

    def __init__(self, program: Program, manifest: Manifest, warns: bool = True) -> None:
        self._context = CheckContext(program, manifest, warns)
        self._from_passes: list[Diagnostic] | None = None

    def early_diagnostics(self) -> tuple[Diagnostic, ...]:
        """Return the diagnostics without those of the slow phase."""
        return self._collect(is_complete=False)

    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """Return all diagnostics. The passes that `early_diagnostics` has run are not repeated."""
        return self._collect(is_complete=True)

    def _collect(self, is_complete: bool) -> tuple[Diagnostic, ...]:
        context, program = self._context, self._context.program
        if self._from_passes is None:
            self._from_passes = list(_run_passes(context))
        reported = list(self._from_passes)
        lost = []
        if is_complete:
            reported.extend(check_queries(context))
            lost = without_listed_names(context, lost_types(program))
        reported = without_consequences(with_type_errors(reported, context, lost), context)
        traps = unreported_traps(reported, context)
        in_steps = worded_in_steps(program, without_weaker_advice([*reported, *traps]))
        worded = (
            without_tenant_handlers(program, with_written_names(program, d)) for d in in_steps
        )
        # A policy's copy of a helper repeats the helper's diagnostics.
        return tuple({(d.code, d.message, d.span): d for d in worded}.values())


def _run_passes(context: CheckContext) -> Iterator[Diagnostic]:
    yield from check_sum_types(context)
    for cell in context.program.live:
        yield from check_cell(cell, context)
    for find in PROGRAM_PASSES:
        yield from find(context)
