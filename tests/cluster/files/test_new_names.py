"""What a program has renamed is the same file under its new name, from the first use on."""

import pytest

from children import python
from harness import Cluster, Workspace

# A script, and what it prints on a local disk.
USES = {
    "path_descriptor": (
        """
open("a", "w").write("content")
os.rename("a", "b")
print(os.fstat(os.open("b", os.O_PATH)).st_size)
""",
        "7",
    ),
    "other_thread": (
        """
os.mkdir("a")
mover = threading.Thread(target=os.rename, args=("a", "b"))
mover.start()
mover.join()
os.mkdir("inner", dir_fd=os.open("b", os.O_PATH))
print(*os.listdir("b"))
""",
        "inner",
    ),
    "socket": (
        """
server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
server.bind("a.sock")
server.listen()
os.rename("a.sock", "b.sock")
print(client.connect_ex("b.sock"))
""",
        "0",
    ),
    "renamed_twice": (
        """
os.mkdir("a")
fd = os.open("a", os.O_RDONLY)
os.rename("a", "b")
os.rename("b", "c")
print(os.path.basename(os.readlink(f"/proc/self/fd/{fd}")))
""",
        "c",
    ),
    "local_file": (
        """
open("etilqs_a", "w").write("content")
os.rename("etilqs_a", "a")
print(os.fstat(os.open("a", os.O_PATH)).st_size)
""",
        "7",
    ),
}


@pytest.fixture(scope="module")
def nodes():
    with Workspace() as workspace:
        yield Cluster(workspace).start().nodes


@pytest.mark.parametrize("name", USES)
def test_new_name_works_at_its_first_use(nodes, name):
    script, expected = USES[name]
    start = f"import os, socket, threading; os.mkdir({name!r}); os.chdir({name!r})"
    assert python(nodes[1], start + script) == expected


@pytest.mark.parametrize("make", ["mkdir", "touch"])
def test_new_name_from_another_node_works_at_its_first_use(nodes, make):
    script = """
import os, subprocess, sys
make, elsewhere = sys.argv[1:]
old, new = f"old-{make}", f"new-{make}"
subprocess.run([make, f"{elsewhere}/{old}"], cwd="/", check=True)
before = os.stat(old)
subprocess.run(["mv", f"{elsewhere}/{old}", f"{elsewhere}/{new}"], cwd="/", check=True)
print(os.path.samestat(before, os.fstat(os.open(new, os.O_PATH))))
"""
    assert python(nodes[1], script, make, str(nodes[2].mnt)) == "True"
