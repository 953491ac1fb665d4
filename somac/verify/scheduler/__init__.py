"""Runs the prover and the searches on a program, and decides how much work each property gets.

Read `order` first, which decides the order and the budget. See design/verifier.md.
"""
