"""Unpacks what is in tests/fixtures, and lists what a mount holds, to compare it with their records."""

import errno
import hashlib
import json
import os
import tarfile

import pytest

from harness import TOP, Cluster, Network, sql_file


def fixtures(pattern):
    """A test's parameters: the files in tests/fixtures that match."""
    found = sorted(TOP.glob(f"tests/fixtures/{pattern}.tar.xz"))
    assert found, pattern
    return [pytest.param(path, id=path.name.split(".")[0]) for path in found]


def unpack(fixture, folder):
    """Returns its expected.json."""
    with tarfile.open(fixture) as tar:
        tar.extractall(folder, numeric_owner=True)
    return json.loads((folder / "expected.json").read_text())


def at_former_addresses(workspace, count):
    """A cluster whose nodes have the addresses by which the logs in the fixtures know them. None is started."""
    network = Network(workspace, count)
    return Cluster(workspace, count, ["--xattrs"], network.hosts, network.prefixes())


def entries(node):
    found = {}
    for folder, folders, files in os.walk(node.mnt):
        for name in folders + files:
            path = os.path.join(folder, name)
            about = os.lstat(path)
            if not name.endswith(("-wal", "-shm", "-journal")):
                found[os.path.relpath(path, node.mnt)] = [about.st_mode, about.st_uid, about.st_gid]
    return found


def xattr_names(path):
    try:
        return os.listxattr(path)
    except OSError as error:
        assert error.errno == errno.EOPNOTSUPP, error  # a build that has none
        return []


def other_files(node):
    """What regular files and symbolic links hold, and the extended attributes of all names."""
    found = {}
    for name in entries(node):
        path = node.path(name)
        if path.is_symlink():
            found[name] = {"target": os.readlink(path)}
            continue
        about = {key: os.getxattr(path, key).hex() for key in xattr_names(path) if "dqlitefs" not in key}
        if path.is_file() and not name.endswith(".db"):
            seconds = path.stat().st_mtime_ns // 10**9  # the archive keeps no more
            about |= {"sha256": hashlib.sha256(path.read_bytes()).hexdigest(), "mtime": seconds}
        if about:
            found[name] = about
    return found


def in_each(node, names, statements):
    """The lines that the statements print in all those databases."""
    script = "".join(f'.open "{node.path(name)}"\n.timeout 20000\n{statements}\n' for name in names)
    return sql_file(":memory:", script).splitlines()
