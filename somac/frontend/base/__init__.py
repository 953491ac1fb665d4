"""Helpers that know nothing of the language.

Read `limits` first, then `spelling`.
"""
