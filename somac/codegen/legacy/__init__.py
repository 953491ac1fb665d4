"""The analyses that only programs of older editions need.

Read `hidden_keys` first.
"""
