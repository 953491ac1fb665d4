"""Makes nodes forward many calls without contention, and lose messages between them."""

from random import Random

from somart.core.protocols.ring_hash import hash64
from somart.postgres.peers import network, outgoing
from somart.postgres.peers.contention import Contention
from somart.postgres.peers.link import Link
from somart.postgres.peers.messages import Call, Hint, Reply

LOST = {Hint: 0.3, Reply: 0.05, Call: 0.05}


def install(patch=setattr, seed=0):
    """The calls that stay keep conflicting with other nodes, which validation must notice."""
    rng, send = Random(seed), Link.send

    def route(_self, _handler, args, _now):
        key = hash64(repr(args))
        return key if key % 3 else None

    def send_or_lose(link, message):
        if rng.random() >= LOST.get(type(message), 0):
            send(link, message)
        elif isinstance(message, Reply):
            link.close("a response was lost")
        elif isinstance(message, Call):  # it races against its fence
            send(link, message)
            link.flush()
            link.close("a call was given up")

    patch(Contention, "route", route)
    patch(Link, "send", send_or_lose)
    patch(network, "REDIAL_SECONDS", 0.01)
    patch(network, "_REFRESH_SECONDS", 0.01)
    patch(outgoing, "PING_SECONDS", 0.03)
