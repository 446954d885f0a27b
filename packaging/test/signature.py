"""signature.py FILE: fails unless a Mach-O file has a valid ad-hoc signature. On arm64, macOS runs no code without one.

Such a signature is a hash of each page before it. The structures are in <mach-o/loader.h> and <kern/cs_blobs.h>.
"""

import hashlib
import struct
import sys
from pathlib import Path

LC_CODE_SIGNATURE = 0x1D
CSMAGIC_EMBEDDED_SIGNATURE = 0xFADE0CC0
CSMAGIC_CODEDIRECTORY = 0xFADE0C02
CS_ADHOC = 2
CS_HASHTYPE_SHA256 = 2


def find_signature(data):
    """Return its offset and size."""
    (commands,) = struct.unpack_from("<I", data, 16)
    offset = 32
    for _ in range(commands):
        command, size = struct.unpack_from("<2I", data, offset)
        if command == LC_CODE_SIGNATURE:
            return struct.unpack_from("<2I", data, offset + 8)
        offset += size
    sys.exit("there is no signature")


def verify(data):
    start, size = find_signature(data)
    assert start + size == len(data)
    magic, _, _, _, offset = struct.unpack_from(">5I", data, start)
    assert magic == CSMAGIC_EMBEDDED_SIGNATURE
    code, directory = data[:start], data[start + offset :]

    magic, _, _, flags, table, _, _, pages, limit = struct.unpack_from(">9I", directory)
    hash_size, hash_type, _, page_bits = struct.unpack_from("4B", directory, 36)
    assert (magic, hash_type, limit) == (CSMAGIC_CODEDIRECTORY, CS_HASHTYPE_SHA256, len(code))
    assert flags & CS_ADHOC

    page = 1 << page_bits
    hashes = b"".join(hashlib.sha256(code[at : at + page]).digest() for at in range(0, len(code), page))
    assert hashes == directory[table : table + pages * hash_size], "the file has changed since it was signed"


verify(Path(sys.argv[1]).read_bytes())
