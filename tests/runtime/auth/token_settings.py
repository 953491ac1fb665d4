"""Secrets, signing keys and manifests for tests of bearer tokens."""

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from somac.manifest import parse_manifest

SECRET = "0123456789abcdef" * 2
OWN = '[auth.jwt]\nsecret = "env:SECRET"\nscheme = "Token"\nhours = 2\n'
KEYS = {"rsa": rsa.generate_private_key(65537, 2048), "ec": ec.generate_private_key(ec.SECP256R1())}
KEYS["ed"] = ed25519.Ed25519PrivateKey.generate()


def manifest_of(text):
    return parse_manifest(f'[package]\nname = "api"\n{text}', Path("soma.toml"), "api")
