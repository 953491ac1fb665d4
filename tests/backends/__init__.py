"""Tests of the stores, of clusters, and of PostgreSQL and etcd."""
