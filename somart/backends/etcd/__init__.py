"""The backend that stores strong memory in an etcd cluster (decision 014)."""
