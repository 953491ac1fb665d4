"""Finite models of replicas and of cluster membership.

Read `replica_model` first, then `generic_replica_model` and `cluster_model`.
"""
