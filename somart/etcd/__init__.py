"""The backend that stores strong memory in an etcd cluster (design/consensus.md)."""
