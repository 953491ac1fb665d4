"""Histories of three real nodes on PostgreSQL are strictly serializable under faults."""

import pytest

from tests.backends.cluster.index_probe import fill_probes, patient_caller
from tests.backends.postgres.database_faults import (
    FAULTS,
    PLANTED_BUGS,
    Deployment,
    build_histories,
    deployment,
    forwarded,
    mismatches_after_restore,
    pause_node,
    record,
    start_nodes,
    violations,
)
from tests.backends.postgres.postgres_setups import pgbouncer, require_tls
from tests.backends.postgres.sharded_faults import SHARDED_FAULTS, sharded_deployment
from tests.support.clusters import Cluster
from tests.support.postgres import PostgresServer, database_name, url_of

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return build_histories(tmp_path_factory.mktemp("histories"))


def test_faults_cause_no_anomaly(package, tmp_path):
    quick = [one for one in FAULTS if one not in (pause_node, Deployment.silence_node)]
    with deployment(package, tmp_path, seed=1) as deployed:
        assert not violations(deployed.record(quick), tmp_path)
        assert forwarded(deployed.nodes)["answered"]
        assert not mismatches_after_restore(package, tmp_path, deployed.all_urls)


@pytest.mark.soak
def test_a_planted_bug_causes_an_anomaly(package, tmp_path):
    with deployment(package, tmp_path, seed=1) as deployed:
        assert PLANTED_BUGS["ranges are not validated"].find(deployed)


def test_pgbouncer_tls_and_another_default_isolation(package, tmp_path):
    with (
        PostgresServer(default_transaction_isolation="serializable") as server,
        Cluster(package, tmp_path) as cluster,
    ):
        url, tls = server.create_database(), require_tls(server, tmp_path)
        with pgbouncer(server) as port:
            pooled = url_of(database_name(url), port)
            nodes = start_nodes(cluster, pooled, pooled, url + tls)
            fill_probes(patient_caller(nodes[0]))
            load = record(nodes, [lambda _: server.restart()])
            assert not violations(load, tmp_path)


@pytest.mark.soak
@pytest.mark.timeout(1200)
def test_faults_on_three_servers_cause_no_anomaly_and_leave_nothing_prepared(tmp_path):
    package = build_histories(tmp_path / "built", sharded=True)
    with sharded_deployment(package, tmp_path, seed=1) as deployed:
        for first in range(0, len(SHARDED_FAULTS), 4):
            faults = SHARDED_FAULTS[first : first + 4]
            assert not violations(deployed.record(faults), tmp_path), faults
        assert not mismatches_after_restore(package, tmp_path, deployed.all_urls)
