"""Checks of faces, promises, rules and resource budgets."""
