"""Decides and words the verdict on each property, policy and access file, for every output format.

Read `property_verdicts` first. See design/verifier.md.
"""
