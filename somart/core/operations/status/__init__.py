"""The status of a node and of its entities, for the dashboard and the command line.

Read `node_overview` first, then `waiting_work` and `entity_view`.
"""
