"""Cluster-wide unique ids for `next_id`, without I/O."""
