"""What stands around a cluster's engine in tests that drive it by hand."""

import trio


class Bystander:
    """A `Host` that notes what it is told, and does nothing."""

    def __init__(self):
        self.woken = trio.Event()
        self.said = []

    def wake(self):
        self.woken.set()

    def send_immediately(self, messages):
        self.said += messages

    def divergence_reason(self):
        return ""

    def on_leader_change(self, leader):
        return

    def changed(self, change):
        return

    def on_lost_member_claim(self, peer):
        return ""

    def has_pending_handshake(self):
        return False


class InGoodStanding:
    """A member that always takes writes."""

    rejection = ""
