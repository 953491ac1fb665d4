"""Small images for tests and screenshots."""

import struct
import zlib


def png(red: int, green: int, blue: int, size: int = 96) -> bytes:
    """Return a square image that gets darker towards its bottom."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        return (
            struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))
        )

    shades = (1 - row / size / 2 for row in range(size))
    rows = (b"\0" + bytes(int(x * shade) for x in (red, green, blue)) * size for shade in shades)
    header = struct.pack(">IIBBBBB", size, size, 8, 2, 0, 0, 0)
    body = chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(b"".join(rows)))
    return b"\x89PNG\r\n\x1a\n" + body + chunk(b"IEND", b"")
