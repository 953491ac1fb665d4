import pytest

from tests.system.secrets.markers import Service


@pytest.fixture(params=["one node", "cluster", "postgres"])
def service(request, tmp_path):
    return Service(request.param, tmp_path, request)
