"""Eventual and causal memory between nodes (decision 012). No I/O; `core.py` joins the parts."""
