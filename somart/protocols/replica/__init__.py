"""What a node of a cluster has: versions, ids, and its place in the ring."""
