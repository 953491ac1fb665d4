"""Finds the operations that behave differently because a value's type is lost on its way.

Read `hidden_types` first, then `operations`.
"""
