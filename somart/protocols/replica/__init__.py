"""The replica state of a cluster node: key versions, id allocation and ring placement."""
