"""The evaluator of constraints, for commits, startup and `soma migrate` (design/schemas.md)."""
