"""Strings, markup, regular expressions and digests.

Read `strings` first, then `markup`.
"""
