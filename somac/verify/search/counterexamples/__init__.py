"""Replays a counterexample on ordinary nodes, and reports it.

Read `confirmation` first, then `replay_node` and `counterexample_report`.
"""
