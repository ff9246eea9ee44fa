"""Libraries that change what system calls do in a process under test."""

import hashlib
import os
import shutil

import harness


def preloaded(tmp_path_factory, name):
    """The library made of workers/NAME.c, for LD_PRELOAD. It is compiled once, into build/tests/preload."""
    library = tmp_path_factory.mktemp("preload") / f"{name}.so"
    sources = [harness.WORKERS / f"{name}.c", harness.WORKERS / "fortified.c"]
    digest = hashlib.sha256(b"".join(source.read_bytes() for source in sources)).hexdigest()
    kept = harness.TOP / "build/tests/preload" / f"{name}-{digest[:16]}.so"
    if not kept.exists():
        kept.parent.mkdir(parents=True, exist_ok=True)
        new = kept.with_suffix(f".{os.getpid()}")  # other suites run beside this one
        result = harness.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-o", new, *sources, "-ldl"], timeout=60)
        assert result.code == 0, result.err
        new.rename(kept)
    shutil.copy(kept, library)
    return library
