"""State machines as graphs, with the handlers that drive them.

Read `state_graph` first, then `transition_calls` and `handler_graph`.
"""
