"""The Debian package: what it holds, what lintian finds, and its installation on stock Debian."""

import gzip
import platform
import re
import runpy
import shutil
import subprocess
import tarfile
from pathlib import Path

import debian
import hardened
import pytest
from debian import TOP, output

# The root has its own mounts, processes and network, so nothing in it outlives the script.
IN_ROOT = """mount --bind "$0" "$0"; cd "$0"
mount -t proc proc proc; mount -t tmpfs dev dev
mknod -m 666 dev/null c 1 3; mknod -m 666 dev/urandom c 1 9; mknod -m 666 dev/fuse c 10 229
ip link set lo up
exec env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive chroot . sh -ec "$1"
"""


@pytest.fixture(scope="module")
def made(module_directory):
    """Copies of the files that scripts/package names, by their label. Other suites replace the originals."""
    quickly = ["env", "DPKG_DEB_COMPRESSOR_LEVEL=1"]
    lines = output(*quickly, TOP / "scripts/package", "--no-build", timeout=600).splitlines()
    return {label: Path(shutil.copy(path, module_directory)) for label, path in (line.split(": ", 1) for line in lines)}


@pytest.fixture(scope="module")
def root(made, module_directory):
    output("dpkg-deb", "--extract", made["package"], module_directory / "root")
    return module_directory / "root"


def test_package_holds_a_program_that_runs_and_all_that_is_beside_it(made, root):
    program = root / "usr/sbin/dqlitefs"
    version = output(program, "--version").split()[1]
    assert output("dpkg-deb", "--field", made["package"], "Version").strip() == version
    assert (root / "usr/sbin/mount.dqlitefs").resolve() == program.resolve()
    assert "ExecStart=/usr/sbin/dqlitefs" in (root / "usr/lib/systemd/system/dqlitefs@.service").read_text()
    assert {path.suffix for path in root.glob("usr/lib/systemd/system/dqlitefs-drill@.*")} == {".service", ".timer"}
    assert (root / "etc/dqlitefs/archive").is_dir()
    assert (root / output("dpkg-deb", "--info", made["package"], "conffiles").strip()[1:]).is_file()
    assert (root / "usr/share/dqlitefs/haproxy.cfg").is_file()
    assert (root / "usr/lib/systemd/system-generators/dqlitefs-generator").stat().st_mode & 0o777 == 0o755
    page = gzip.decompress((root / "usr/share/man/man8/dqlitefs.8.gz").read_bytes()).decode()
    assert r"\-\-follow\-writer" in page and f'"dqlitefs {version}"' in page
    script = f"""source {root}/usr/share/bash-completion/completions/dqlitefs.bash
        COMP_WORDS=(dqlitefs mount --follow-w); COMP_CWORD=2; _dqlitefs; echo "${{COMPREPLY[@]}}" """
    assert output("bash", "-c", script) == "--follow-writer\n"
    depends = output("dpkg-deb", "--field", made["package"], "Depends")
    assert "libssl3" in depends and "libraft" not in depends
    assert "libarchive13" in depends and "libmicrohttpd12" in depends  # which the program loads at their first use


def test_program_needs_only_glibc_and_openssl(root):
    """Built with a later glibc than Debian 12's, it takes that one's strtol() and the like."""
    text = output("readelf", "--dynamic", "--version-info", root / "usr/sbin/dqlitefs")
    allowed = {"libc.so.6", "libssl.so.3", "libcrypto.so.3"}
    if (TOP / "build/third-party/system-libfuse").exists():
        allowed |= set(re.findall(r"libfuse3\.so\.\d+", text))
    assert set(re.findall(r"Shared library: \[(lib.*)\]", text)) == allowed
    assert set(re.findall(r"Name: (OPENSSL_\S+)", text)) == {"OPENSSL_3.0.0"}
    newest = max(int(minor) for minor in re.findall(r"Name: GLIBC_2\.(\d+)", text))
    own = int(platform.libc_ver()[1].split(".")[1])
    assert newest <= (34 if own <= 36 else own)


def test_program_is_hardened_with_its_sqlite_libfuse_and_libraft(root):
    assert hardened.lacks(root / "usr/sbin/dqlitefs", TOP / "build") == []


def test_package_has_every_page_that_the_program_or_another_page_names(root):
    doc = root / "usr/share/doc/dqlitefs"
    program = (root / "usr/sbin/dqlitefs").read_bytes()
    named = {doc / name.decode() for name in re.findall(rb"docs/[a-z/]+\.md", program)}
    assert doc / "docs/security.md" in named
    for page in doc.rglob("*.md"):
        named |= {page.parent / link for link in re.findall(r"\]\(([^):#]+\.md)[)#]", page.read_text())}
    assert [path for path in named if not path.exists()] == []


def test_purge_removes_the_links_to_the_units_and_no_others(made, directory):
    wants = directory / "system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for unit in ("dqlitefs", "dqlitefs-archive", "other"):
        (wants / f"{unit}@var-lib-app.service").symlink_to(directory / f"{unit}@.service")
    (wants / "dqlitefs-drill@var-lib-app.timer").symlink_to(directory / "dqlitefs-drill@.timer")
    script = output("dpkg-deb", "--info", made["package"], "postrm")
    script = script.replace("/etc/systemd", str(directory)).replace("/run/systemd", str(directory / "run"))
    output("sh", "-c", script, "postrm", "remove")
    assert len(list(wants.iterdir())) == 4
    output("sh", "-c", script, "postrm", "purge")
    assert [link.name for link in wants.iterdir()] == ["other@var-lib-app.service"]


def test_source_archive_has_the_source_of_each_part_that_a_relink_needs(made):
    with tarfile.open(made["source"]) as tar:
        names = "\n".join(tar.getnames())
    wanted = ["scripts/setup", "commands/main.c", "fusefs/libfuse/0001", "third-party/sqlite", "third-party/raft"]
    if "libfuse" not in output("dpkg-deb", "--field", made["package"], "Depends"):
        wanted.append("third-party/fuse")
    assert [name for name in wanted if f"dqlitefs/{name}" not in names] == []


@pytest.fixture(scope="module")
def image_root(made, module_directory):
    """The files of the image's one layer."""
    image = runpy.run_path(str(TOP / "scripts/image"))
    root = module_directory / "image"
    image["make_root"](root, made["package"], *map(image["find_program"], ("busybox", "openssl")))
    return root


def test_root_of_the_image_has_temporary_directories_for_all_users(image_root):
    assert [(image_root / name).stat().st_mode & 0o7777 for name in ("tmp", "var/tmp")] == [0o1777, 0o1777]


def test_image_gets_the_unwinder_although_no_library_names_it():
    """On Debian 12, libarchive happens to need it."""
    image = runpy.run_path(str(TOP / "scripts/image"))
    assert "libgcc_s.so.1" in {path.name for path in image["shared_libraries"](image["find_program"]("openssl"))}


def test_node_in_the_image_serves_and_stops_cleanly(image_root):
    script = """dqlitefs-node & node=$!
        until dqlitefs wait /shared/db 2>/dev/null >&2; do kill -0 $node; sleep 0.1; done
        dqlitefs backup /shared/db /tmp/backup.tar.zst >&2
        kill $node; wait $node; echo stopped"""
    assert in_root(image_root, script) == "stopped\n"


@pytest.mark.soak
def test_lintian_finds_nothing(made):
    """Machine code can look like a misspelled word of three letters in mixed case, such as wtH."""
    found = output("lintian", "--display-info", "--fail-on", "error,warning", made["package"], timeout=600)
    assert re.sub(r"I: dqlitefs: spelling-error-in-binary (?=\w{3} )\w*[a-z][A-Z].*\n", "", found) == ""


def in_root(root, script):
    return output("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec", IN_ROOT, root, script)


@pytest.mark.soak
@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_package_installs_runs_and_purges_on_stock_debian(made, directory, suite):
    """The suite's own dpkg installs the package."""
    root = directory / "root"
    debian.minimal_root(root, directory, suite, made["package"])
    script = """dpkg --install dqlitefs.deb >&2
        touch /etc/dqlitefs/srv-my-app.conf
        dqlitefs mount /srv/my-app --protect --fuse-uring=off >&2
        sqlite3 /srv/my-app/app.db 'CREATE TABLE t(x); INSERT INTO t VALUES(42); SELECT x FROM t'
        dpkg --purge dqlitefs >&2
        rmdir /srv/my-app
        test ! -e /usr/sbin/dqlitefs"""
    try:
        assert in_root(root, script) == "42\n"
    finally:
        subprocess.run(["chattr", "-f", "-i", root / "srv/my-app"])
