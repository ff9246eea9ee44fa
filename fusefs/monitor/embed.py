#!/usr/bin/env python3
"""Makes C of the web page: its text, and the policy that lets no other script than its own run.

    python3 -B fusefs/monitor/embed.py page.html >page.c
"""

import base64
import hashlib
import re
import sys
from pathlib import Path

page = Path(sys.argv[1]).read_bytes()
[script] = re.findall(rb"<script>(.*?)</script>", page, re.S)
digest = base64.b64encode(hashlib.sha256(script).digest()).decode()
policy = (
    f"default-src 'none'; script-src 'sha256-{digest}'; style-src 'unsafe-inline'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
print('#include "monitor/internal.h"\n\nconst char fsd_page[] = {')
for start in range(0, len(page), 20):
    print("".join(f"{byte - 256 if byte > 127 else byte}," for byte in page[start : start + 20]))
print(f'0}};\nconst char fsd_page_policy[] = "{policy}";')
