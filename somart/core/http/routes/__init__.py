"""From a request to a handler, and from its result to a response.

Read `routing` first, then `route_table` and `response_builder`.
"""
