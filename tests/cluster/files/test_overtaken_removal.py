"""An unlink or rename holds the kernel's lock of a file that another node takes the name from."""

import pytest

from children import finish, start
from harness import Cluster, until
from preloads import preloaded

FUSE_UNLINK, FUSE_RENAME = 10, 12
CALLS = {
    "unlink": (FUSE_UNLINK, "os.unlink('d')", {"ours": "ours"}),
    "rename": (FUSE_RENAME, "os.rename('ours', 'd')", {"d": "ours"}),
}


@pytest.mark.parametrize("call", CALLS)
def test_removal_of_a_replaced_empty_file_returns(workspace, tmp_path, tmp_path_factory, call):
    opcode, script, files = CALLS[call]
    holding = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={tmp_path}"]
    cluster = Cluster(workspace, 3, ["--fuse-uring=off"], prefixes=[(), (), holding]).start()
    there, _, here = cluster.nodes
    for name in ("ours", "theirs"):
        there.path(name).write_text(name)
    there.path("d").touch()
    cluster.wait_equal()
    # Nothing tells the daemon that the kernel has taken in the reply to this chmod.
    finish(start(here, "import os; open('d').close(); os.chmod('d', 0o600)"))
    hold = tmp_path / str(opcode)
    hold.touch()
    try:
        late = start(here, f"import os; {script}")
        until("the request is held", hold.read_text)
        finish(start(there, "import os; os.rename('theirs', 'd')"))
        cluster.wait_equal()
    finally:
        hold.unlink()
    finish(late)
    assert {path.name: path.read_text() for path in there.mnt.iterdir()} == files
