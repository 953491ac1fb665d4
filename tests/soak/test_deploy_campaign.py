"""A short form of the deploy campaign."""

import pytest

from tests.soak.deploy_campaign import main


@pytest.mark.slow
@pytest.mark.usefixtures("postgres_server")
@pytest.mark.parametrize(("backend", "change"), [("postgres", "migration"), ("raft", "unique")])
def test_a_deploy_fails_no_request(backend, change, capsys):
    main(["--backend", backend, "--change", change, "--outcome=completed", "--deploys=1"])
    assert "0 failed in 0 pauses" in capsys.readouterr().out
