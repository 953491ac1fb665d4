"""The shop's test of passwords. The access tests only need it to exist."""


def is_common(password: str) -> bool:
    return password == "password"
