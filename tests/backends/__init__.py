"""Tests of the stores, of clusters, of PostgreSQL, and of the backup of a service on etcd."""
