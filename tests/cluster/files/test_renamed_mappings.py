"""A rename publishes what a program has stored through a mapping."""

import pytest

from harness import Cluster, run, until
from interpreters import Program

FILL = """
    fd = open('{0}', O_RDWR | O_CREAT)
    ftruncate(fd, 6000)
    mapping = mmap.mmap(fd, 6000)
    mapping[:] = b'new' * 2000
"""


@pytest.mark.parametrize("mode", ["single", "all"])
def test_rename_carries_mapped_content(workspace, mode):
    cluster = Cluster(workspace, options=[f"--mode={mode}"]).start()
    node, reader = cluster.wait_follows(), cluster.followers()[0]
    node.path("folder").mkdir()
    for source, target in ("file", "a"), ("etilqs_file", "b"), ("other", "c"), ("folder/file", "moved/file"):
        writer = Program(node)
        writer.do(FILL.format(source))
        if source == "other":  # the mapping is not the renaming process's
            assert run(["mv", node.path(source), node.path(target)]).code == 0
        else:
            writer.do(f"rename('{source.split('/')[0]}', '{target.split('/')[0]}')")
        assert reader.path(target).read_bytes() == b"new" * 2000, source
        writer.do("assert mapping[:3] == b'new'; mapping[:3] = b'end'; mapping.flush()")
        assert node.path(target).read_bytes()[:6] == b"endnew", "the mapping continues"


def test_rename_fails_if_the_mapped_content_is_refused(workspace):
    cluster = Cluster(workspace, options=["--mode=single"]).start()
    node = cluster.wait_follows()
    node.path("index").write_text("old")
    writer = Program(node)
    writer.do(FILL.format("index.new") + "    mapping.flush(); mapping[:3] = b'end'")
    cluster.have_lead(cluster.followers()[0])
    writer.do("posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED)")  # starts the write-back, which a follower refuses
    until("it is refused", lambda: "a page of a shared mapping is lost" in node.log_text())
    cluster.have_lead(node)
    assert writer.value("rename('index.new', 'index')") == "EIO"
    assert node.path("index").read_text() == "old"
    for _ in range(2):  # a later store would follow a gap
        writer.do("mapping[5000:5003] = b'gap'")
        assert writer.value("mapping.flush()") == "EIO"
    for call in "ftruncate(fd, 0)", "ftruncate(fd, 3)", "posix_fallocate(fd, 0, 9000)":
        assert writer.value(call) == "EIO", call
    writer.do("mapping.close(); fd = open('index.new', O_RDWR); pwrite(fd, b'end', 0); fsync(fd)")
    writer.do("rename('index.new', 'index')")
    assert node.path("index").read_bytes() == b"end" + b"new" * 1999
