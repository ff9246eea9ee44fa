"""Sets POSIX access control lists without the program setfacl."""

import os
import struct

TAGS = {("u", False): 1, ("u", True): 2, ("g", False): 4, ("g", True): 8, ("m", False): 16, ("o", False): 32}


def set_list(path, text, kind="access"):
    """`text` is as for setfacl, with numbers, and in the kernel's order: "u::7,u:33:6,g::0,m::6,o::0"."""
    entries = [entry.split(":") for entry in text.split(",")]
    packed = [struct.pack("<HHi", TAGS[tag, bool(who)], int(bits), int(who or -1)) for tag, who, bits in entries]
    os.setxattr(path, f"system.posix_acl_{kind}", struct.pack("<I", 2) + b"".join(packed))
