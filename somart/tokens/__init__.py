"""Bearer tokens: issuing and verifying JWTs, on PyJWT."""
