"""The context of the running call: who made it, and the trace that it belongs to."""
