"""scripts/test.py, copied into a small tree whose tests have known outcomes."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
PYTHON = ["/usr/bin/python3", "-B"]
PASSES = "def test_passes(): pass\n"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, as the cluster tests do")


def make(top):
    for folder in ("scripts", "tests/cluster/support", "tests/compat", "tests/places"):
        (top / folder).mkdir(parents=True)
    for file in ("scripts/test.py", "tests/cluster/support/requirements.py"):
        shutil.copy(TOP / file, top / file)
    shutil.copytree(TOP / "scripts/runner", top / "scripts/runner")
    for file in ("tests/cluster/support/former.py", "tests/compat/programs.py"):
        (top / file).touch()
    return top


def run(tree, *options, before=()):
    """(exit status, lines of output)"""
    env = {name: value for name, value in os.environ.items() if not name.startswith("DQLITEFS_")}
    command = [*before, *PYTHON, tree / "scripts/test.py", *options]
    result = subprocess.run(command, env=env | {"DQLITEFS_TMP": str(tree)}, stdout=subprocess.PIPE, text=True)
    return result.returncode, result.stdout.splitlines()


def write(tree, name, text):
    """Makes an executable file."""
    (tree / name).parent.mkdir(parents=True, exist_ok=True)
    (tree / name).write_text(text)
    (tree / name).chmod(0o755)


def write_tests(tree, name, **bodies):
    """Makes tests/cluster/files/test_NAME.py. Each test notes its name for seen(), and then runs its body."""
    text = "import os, signal, pytest\n"
    for test, body in bodies.items():
        text += f"def test_{test}():\n    with open('seen', 'a') as seen: print('{test}', file=seen)\n    {body}\n"
    write(tree, f"tests/cluster/files/test_{name}.py", text)


def write_simulators(tree):
    """Stand-ins that note their arguments for seen()."""
    text = '#!/bin/sh\necho "${0##*/} $*" >>seen\necho "1 passed, 0 failed"\n'
    for build in ("build", "build/sanitized"):
        for program in ("dqlitefs-sim", "tests/sim/dqlitefs-world", "tests/sim/dqlitefs-placement"):
            write(tree, f"{build}/{program}", text)
    write(tree, "scripts/instrument", "#!/bin/sh\n")
    write(tree, "tests/test_plants.py", PASSES)
    write(tree, "tests/test_placement.py", PASSES)


def seen(tree):
    """What has run since the last call."""
    (tree / "seen").touch()
    lines = (tree / "seen").read_text().splitlines()
    (tree / "seen").unlink()
    return lines
