"""`bench/social` serves Mastodon.py, which writes to one PostgreSQL node and listens on another."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count

import pytest
import requests
from mastodon import Mastodon, MastodonNotFoundError, StreamListener

from tests.support.commands import run_soma
from tests.support.nodes import ServedNode
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = ROOT / "bench" / "social" / "main.cell"
PASSWORD = "a long password"
PICTURE = b"\x89PNG...."


class User(Mastodon):
    """A client with a new account."""

    def __init__(self, app, url, name):
        super().__init__(*app, api_base_url=url)
        self.create_account(name, PASSWORD, f"{name}@example.com", agreement=True)
        self.id, self.handle = self.me().id, f"@{name}"
        self.authorization = {"Authorization": f"Bearer {self.access_token}"}

    def home(self, form):
        url = f"{self.api_base_url}/api/v1/timelines/{form}"
        return [status["id"] for status in requests.get(url, headers=self.authorization).json()]

    def post(self, text, **options):
        """Post a status, and wait until its job has filled the feeds and sent its event."""
        status = self.status_post(text, **options)
        wait_until(lambda: status.id in self.home("home_feed"), "the status is in the feeds")
        return status


class Listener(StreamListener):
    """Collects the events of one of a user's streams."""

    def __init__(self, user, url, stream, *args):
        self._user, self._events, self.errors = user, [], []
        client = Mastodon(access_token=user.access_token, api_base_url=url)
        self.connection = getattr(client, stream)(*args, self, run_async=True)
        wait_until(lambda: self._events, "the stream is connected")
        assert self._events.pop()[0] == "connected"

    def on_any_event(self, name, data=None, for_stream=None):
        name = getattr(name, "value", name)
        summary = str(data) if name == "delete" else data.get("type") or data.get("content")
        self._events.append((name, summary))

    def on_abort(self, error):
        self.errors.append(error)

    def take(self):
        """Return the events so far. A further status, which reaches all streams, marks the end."""
        end = ("update", f"<p>end of {id(self)} #tea</p>")
        self._user.post(f"end of {id(self)} #tea")
        wait_until(lambda: end in self._events, "the last status has arrived")
        events, self._events = self._events, []
        return [event for event in events if not event[1].startswith("<p>end of")]


def ids(rows):
    return [row.id for row in rows]


def sees(client, status):
    try:
        return client.status(status.id).id == status.id
    except MastodonNotFoundError:
        return False


def check_logins(app, url, ann):
    client = Mastodon(*app, api_base_url=url)
    client.log_in(f"{ann.handle[1:]}@example.com", PASSWORD, allow_http=True)
    assert client.me().id == ann.id
    assert ann.account_update_credentials(display_name="Ann", locked=True).locked


def check_follows_and_visibility(anonymous, ann, bob, cat, dan):
    assert bob.account_follow(ann.id).requested
    assert ids(ann.follow_requests()) == [bob.id]
    ann.follow_request_authorize(bob.id)
    assert bob.account_relationships(ann.id)[0].following
    assert ann.me().followers_count == 1
    posts = [ann.post(f"{x} #tea", visibility=x) for x in ("public", "unlisted", "private")]
    posts.append(ann.post(f"direct #tea {cat.handle}", visibility="direct"))
    readers = [(ann, "1111"), (bob, "1110"), (cat, "1101"), (dan, "1100"), (anonymous, "1100")]
    for reader, expected in readers:
        assert "".join(str(int(sees(reader, status))) for status in posts) == expected
    assert ids(anonymous.timeline_hashtag("Tea")) == [posts[0].id]
    for form in ("home", "home_in", "home_feed"):
        assert bob.home(form) == ids(posts[2::-1])
    assert [notice.type for notice in cat.notifications()] == ["mention"]


def check_pages(dan):
    newest_first = [dan.status_post(f"p{number}").id for number in range(9)][::-1]
    first = dan.account_statuses(dan.id, limit=4)
    second = dan.fetch_next(first)
    assert ids(first) + ids(second) == newest_first[:8]
    assert ids(dan.fetch_previous(second)) == newest_first[:4]
    assert ids(dan.timeline_home(since_id=newest_first[6], limit=2)) == newest_first[:2]
    assert ids(dan.timeline_home(min_id=newest_first[6], limit=2)) == newest_first[4:6]
    between = dan.timeline_public(min_id=newest_first[6], max_id=newest_first[4], limit=5)
    assert ids(between) == newest_first[5:6]
    page = requests.get(f"{dan.api_base_url}/api/v1/timelines/public?local=1&limit=1")
    assert "local=1" in page.headers["Link"]


def check_media_and_counters(ann, bob, cat, dan):
    picture = dan.media_post(PICTURE, mime_type="image/png", description="dots")
    status = dan.status_post("look", media_ids=[picture], visibility="private")
    url = dan.api_base_url + status.media_attachments[0].url
    assert requests.get(url).status_code == 404
    assert requests.get(url, headers=dan.authorization).content == PICTURE
    status = dan.status_post("hot")
    with ThreadPoolExecutor(9) as pool:
        list(pool.map(lambda user: user.status_favourite(status.id), [ann, bob, cat] * 3))
    assert dan.status(status.id).favourites_count == 3
    boost = bob.status_reblog(status.id)
    bob.status_reblog(status.id)
    assert (dan.status(status.id).reblogs_count, boost.reblog.id) == (1, status.id)
    before = bob.me().statuses_count
    dan.status_delete(status.id)
    assert not sees(bob, boost)
    assert bob.me().statuses_count == before - 1
    first, second = (dan.status_post("once", idempotency_key="key") for _ in range(2))
    assert first.id == second.id


def check_threads(cat, dan):
    a = dan.post("a")
    b = cat.post("b", in_reply_to_id=a.id, visibility="private")
    c = cat.post("c", in_reply_to_id=b.id)
    d = dan.post("d", in_reply_to_id=c.id)
    assert ids(cat.status_context(d.id).ancestors) == ids([a, b, c])
    assert ids(cat.status_context(a.id).descendants) == ids([b, c, d])
    assert ids(dan.status_context(a.id).descendants) == ids([c, d])  # across a hidden reply
    cat.status_delete(b.id)
    assert ids(dan.status_context(d.id).ancestors) == ids([a, c])


def check_home_streams(listen, eve, fay, gus):
    eve.account_follow(fay.id)
    follower, stranger = listen(eve, "stream_user"), listen(gus, "stream_user")
    private = fay.post("one", visibility="private")
    assert follower.take() == [("update", "<p>one</p>")]
    public = fay.post("two")
    assert follower.take() == [("update", "<p>two</p>")]
    fay.status_delete(private.id)
    fay.status_delete(public.id)
    assert follower.take() == [("delete", private.id), ("delete", public.id)]
    assert stranger.take() == []
    eve.account_unfollow(fay.id)
    fay.post("three", visibility="private")
    assert follower.take() == []
    eve.account_follow(fay.id)
    fay.account_block(eve.id)
    fay.post(f"four {eve.handle}")
    assert follower.take() == []
    fay.account_unblock(eve.id)
    fay.account_follow(eve.id)
    assert follower.take() == [("notification", "follow")]
    assert follower.errors + stranger.errors == []


def check_open_streams(listen, author, reader, blocked):
    author.account_block(blocked.id)
    everything, excluded = listen(reader, "stream_public"), listen(blocked, "stream_public")
    tagged = listen(reader, "stream_hashtag", "Tea")
    plain, both = author.post("plain"), author.post("#TEA and #cake")
    author.post("#tea", visibility="unlisted")
    author.post(f"#tea {reader.handle}", visibility="direct")
    author.status_delete(plain.id)
    author.status_delete(both.id)
    update, deletion = ("update", "<p>#TEA and #cake</p>"), ("delete", both.id)
    assert everything.take() == [("update", "<p>plain</p>"), update, ("delete", plain.id), deletion]
    assert tagged.take() == [update, deletion]
    assert excluded.take() == []
    assert everything.errors + tagged.errors + excluded.errors == []


def test_the_program_is_formatted_and_has_no_warnings():
    run_soma("fmt", "--check", PROGRAM.parent).check()
    run_soma("check", "--strict", PROGRAM).check()


def test_mastodon_py_works_on_two_nodes(tmp_path, database_url):
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(ServedNode(tmp_path, name, database_url, program=PROGRAM))
            .wait_ready()
            .url
            for name in "ab"
        )
        app, numbers = Mastodon.create_app("test", api_base_url=first), count()

        def users(number):
            return [User(app, first, f"user{next(numbers)}") for _ in range(number)]

        def listen(user, stream, *args):
            listener = Listener(user, second, stream, *args)
            stack.callback(listener.connection.close)
            return listener

        ann, bob, cat, dan = users(4)
        check_logins(app, first, ann)
        check_follows_and_visibility(Mastodon(api_base_url=first), ann, bob, cat, dan)
        check_pages(dan)
        check_media_and_counters(ann, bob, cat, dan)
        check_threads(cat, dan)
        check_home_streams(listen, *users(3))
        check_open_streams(listen, *users(3))
