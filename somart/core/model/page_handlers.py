"""How generated code marks the handlers that guard a page (design/web-pages.md)."""

SETS_TENANT, LEAVES_TENANT = "sets", "leaves"
"""The `tenant_scope` of a handler that calls `within_tenant`, and of one with `[all_tenants]`."""
OPENING_OF = "_opening_of_"
"""Precedes a route's name in that of the handler with the checks that guard its `rejected_to`."""
