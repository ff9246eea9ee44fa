"""A lookup cannot move a cached directory to another parent while any program renames between directories."""

from harness import run, until
from interpreters import Program

RENAME_UNTIL_TOLD = """
    close(open(f'left/{me}', O_CREAT | O_WRONLY))
    while not path.exists('enough'):
        rename(f'left/{me}', f'right/{me}')
        rename(f'right/{me}', f'left/{me}')
"""


def test_directory_that_another_node_has_moved_is_found_beside_renames(cluster):
    mover, reader = Program(cluster.nodes[0]), Program(cluster.nodes[1])
    mover.do("for name in 'left', 'right', 'from/d/inner', 'from/m/point', 'to': makedirs(name)")
    assert run(["mount", "-t", "tmpfs", "none", cluster.nodes[1].path("from/m/point")]).code == 0
    reader.do("mkdir('from/m/point/kept')")
    renamers = [Program(cluster.nodes[1]) for _ in range(3)]
    for me, renamer in enumerate(renamers):
        renamer.do(f"me = {me}")
        renamer.send(RENAME_UNTIL_TOLD)
    for old, new in [("from", "to"), ("to", "from")] * 3:
        assert reader.value(f"listdir('{old}/d/inner')") == []
        mover.do(f"rename('{old}/d', '{new}/d')")
        assert reader.value(f"listdir('{new}/d')") == ["inner"]
    mover.do("rename('from/m', 'to/m')")
    assert reader.value("listdir('to/m/point')") in (["kept"], "ESTALE"), "a mount counts as a use"
    mover.do("mkdir('enough')")
    assert [renamer.receive() for renamer in renamers] == [None] * 3
    until("the mount has moved", lambda: reader.value("listdir('to/m/point')") == ["kept"])
