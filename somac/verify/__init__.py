"""The verifier: everything that `soma verify` runs. See design/verifier.md.

Reading order, from the lowest layer up:

1. `model_checker/`: checks state machines and replicas as graphs, without their data.
2. `prover/`: proves rules, policies and liveness for all data, by induction with z3.
3. `search/`: runs the compiled handlers on small inputs, to find counterexamples.
4. `access_table/`: records who can do what, and compares a program with that record.
5. `verdicts/`: turns these results into one verdict for each property.
6. `scheduler/`: decides the order of the work and its budget. A run starts in its `order.py`.
"""
