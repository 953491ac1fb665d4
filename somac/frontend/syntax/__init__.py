"""Tokens, and the printing and local rewriting of syntax trees.

Read `lexer` first, then `printer` and `shorthands`.
"""
