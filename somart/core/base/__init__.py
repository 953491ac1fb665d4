"""Low-level helpers and limits that depend on nothing else in the runtime."""
