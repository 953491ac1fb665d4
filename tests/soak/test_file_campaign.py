"""A short form of `file_campaign.py`."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.soak.file_campaign import MIB, Campaign

pytestmark = pytest.mark.slow


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="it reads Linux's /proc")
def test_a_python_job_streams_a_file_and_survives_a_kill(tmp_path):
    with ExitStack() as stack:
        campaign = Campaign(stack, tmp_path, None, megabytes=32)
        campaign.upload()  # which fills the caches
        before = campaign.peak_mib()
        campaign.convert()
        assert campaign.peak_mib() - before < campaign.size / MIB
        campaign.kill_at_byte(campaign.size // 2)
        campaign.wait_for_collection()
