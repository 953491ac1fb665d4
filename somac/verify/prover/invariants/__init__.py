"""Guesses lemmas, and keeps those that are inductive.

Read `properties` first, then `facts`, `induction` and `lemmas`.
"""
