"""Runs the prover and the searches on a program, and decides how much work each property gets.

`order.py` decides the order and the budget, and is the place to start reading. `reports` turns the
results into verdicts. See design/verifier.md.
"""
