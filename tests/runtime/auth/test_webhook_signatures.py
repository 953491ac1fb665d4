"""Webhook signatures, checked with the test vectors from each sender's documentation."""

import hashlib
import hmac
from base64 import b64encode

import pytest

from somart.core.http.auth.webhook_signatures import WebhookVerifier


def at(now: float, scheme: str, secret: str, header: str = "") -> WebhookVerifier:
    return WebhookVerifier(scheme, secret, header, clock=lambda: now)


def test_github() -> None:
    """The example of "Validating webhook deliveries"."""
    mark = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"
    hook = at(0, "github", "It's a Secret to Everybody")
    assert hook.signed({"x-hub-signature-256": mark}, b"Hello, World!")
    assert not hook.signed({"x-hub-signature-256": mark}, b"Hello, World")
    assert not hook.signed({}, b"Hello, World!")


def test_standard_webhooks() -> None:
    """The test vector of the Standard Webhooks libraries."""
    hook = at(1_614_265_330, "standard", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    headers = {
        "webhook-id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
        "webhook-timestamp": "1614265330",
        "webhook-signature": "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
    }
    body = b'{"test": 2432232314}'
    assert hook.signed(headers, body)
    both = f"v1,AAAA {headers['webhook-signature']}"
    assert hook.signed({**headers, "webhook-signature": both}, body)
    assert not hook.signed({**headers, "webhook-timestamp": "1614265331"}, body)
    late = at(1_614_265_330 + 301, "standard", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    assert not late.signed(headers, body)


def test_slack() -> None:
    """The example of "Verifying requests from Slack"."""
    body = (
        b"token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id="
        b"G8PSS9T3V&channel_name=foobar&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-"
        b"collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands%2FT1DC2JH3J%2F3977"
        b"00885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d1"
        b"0d2c447fce8b6703c"
    )
    headers = {
        "x-slack-request-timestamp": "1531420618",
        "x-slack-signature": (
            "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503"
        ),
    }
    hook = at(1_531_420_618, "slack", "8f742231b10e8888abcd99yyyzzz85a5")
    assert hook.signed(headers, body)
    assert not hook.signed(headers, body + b" ")


@pytest.mark.parametrize("form", ["hex", "sha256=hex", "base64"])
def test_a_plain_signature_in_a_header_of_the_senders_choice(form: str) -> None:
    mac = hmac.digest(b"key", b"body", hashlib.sha256)
    shown = {"hex": mac.hex(), "sha256=hex": f"sha256={mac.hex()}"}.get(form)
    hook = at(0, "plain", "key", "X-Signature")
    assert hook.signed({"x-signature": shown or b64encode(mac).decode()}, b"body")
    assert not hook.signed({"x-signature": ""}, b"body")


@pytest.mark.parametrize(
    ("scheme", "secret"), [("md5", "x"), ("plain", "x"), ("standard", "whsec_no base64")]
)
def test_invalid_input_is_rejected(scheme: str, secret: str) -> None:
    with pytest.raises(ValueError, match=r".") as raised:
        WebhookVerifier(scheme, secret)
    assert "no base64" not in str(raised.value)


@pytest.mark.parametrize("scheme", ["standard", "svix"])
@pytest.mark.parametrize("prefix", ["webhook", "svix"])
def test_svix_headers_and_secrets_without_padding(scheme, prefix):
    key = b"0123456789abcdef"
    hook = at(5, scheme, "whsec_" + b64encode(key).decode().rstrip("="))
    signature = "v1," + b64encode(hmac.digest(key, b"m1.5.{}", "sha256")).decode()
    headers = {f"{prefix}-id": "m1", f"{prefix}-timestamp": "5", f"{prefix}-signature": signature}
    assert hook.signed(headers, b"{}")
    assert not hook.signed(headers, b"[]")
