"""The checker's diagnostic codes: `E` errors, `W` warnings, `N` notes and `A` advice."""

from __future__ import annotations

from ..frontend.codes import CodeInfo
from . import (
    codes_contracts,
    codes_html,
    codes_jobs,
    codes_memory,
    codes_migrations,
    codes_names,
    codes_python,
    codes_routes,
    codes_schema,
    codes_state_machines,
    codes_time,
    codes_types,
)

TABLES = (
    codes_memory.CODES,
    codes_contracts.CODES,
    codes_state_machines.CODES,
    codes_names.CODES,
    codes_time.CODES,
    codes_types.CODES,
    codes_html.CODES,
    codes_jobs.CODES,
    codes_python.CODES,
    codes_migrations.CODES,
    codes_routes.CODES,
    codes_schema.CODES,
)
CODES: dict[str, CodeInfo] = {info.code: info for table in TABLES for info in table}
