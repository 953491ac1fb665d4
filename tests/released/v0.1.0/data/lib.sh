# The helpers of the preview, and the environment of the programs of 0.1.0. To be sourced.

# What the programs take from their environment. These secrets protect nothing but the test.
API_KEY=soma__6xuvauvnIoaGPxHXZJANmN7zcqfT_v7KlG1Ab5ddb8
export RELEASED_KEYS="till clerk 9b6e534bef06229444f11deda68cc4e4b0cd7749bbef0d4f4fe1113fa1a0cd84"
export RELEASED_HOOK="the secret of the webhook" RELEASED_SESSIONS="the secret of the sessions"

. "$(dirname "${BASH_SOURCE[0]}")/../../data/lib.sh"
