"""The three kinds of file of a release, on machines with systemd: installation, `setup`, a tour, upgrade, removal."""

import re
import shutil
from pathlib import Path

import hardened
import lan
import pytest
import release_files
from debian import TOP, locked, output
from failovers import ADDRESS, NODE, Site, machines_with_journals, wait
from fossil_site import DIRECTORY, FIRST_PAGES
from kernels import NATIVE
from systems import Borrowed, Stock
from visitors import Visitors

UNPACK = "rm -rf /root/tar; mkdir /root/tar; (umask 077; tar --no-same-permissions -xf {} -C /root/tar)"
RUN_INSTALL = "sh /root/tar/*/install"
# For --nodeps: rpm knows nothing of the libraries that Debian has installed.
INSTALL = {"deb": "dpkg --install {}", "rpm": "rpm --upgrade --nodeps {}", "tar": f"{UNPACK}; {RUN_INSTALL}"}
REMOVE = {"deb": "dpkg --remove dqlitefs", "rpm": "rpm --erase dqlitefs", "tar": "/usr/share/dqlitefs/uninstall"}
WITHOUT_DPKG = "rm -rf /usr/bin/dpkg* /usr/bin/deb-systemd-* /var/lib/dpkg"
INSTALLED = "find /usr/sbin /usr/lib/systemd /usr/share -name '*dqlitefs*'"
CONFIGURATION = "/etc/needrestart/conf.d/dqlitefs.conf"


def pack(destination, *variables):
    with locked("dist"):
        variables += ("DPKG_DEB_COMPRESSOR_LEVEL=1", "DQLITEFS_DIST=dist-of-tests")
        output("env", *variables, TOP / "scripts/package", "--no-build", "--all")
        return Path(shutil.copytree(TOP / "build/dist-of-tests", destination))


@pytest.fixture(scope="module")
def files(module_directory):
    """The directory with the files of build/ as it is."""
    return pack(module_directory / "files")


@pytest.fixture(scope="module")
def later(module_directory):
    """The same, but the rpm has a higher release number."""
    (module_directory / ".rpmmacros").write_text("%dist .1\n")
    return pack(module_directory / "later", f"HOME={module_directory}", f"DQLITEFS_CACHE={source_cache()}")


def source_cache():
    code = "import fetch; print(fetch.cache_directory())"
    return output("/usr/bin/python3", "-B", "-c", code, cwd=TOP / "scripts/third_party").strip()


def install(machine, files, kind):
    return machine.sh(INSTALL[kind].format(machine.copy(release_files.find(files, kind, NATIVE))))


def set_up_and_tour(machines, files, kind):
    site = Site(machines, "service")
    for machine in machines:
        if kind != "deb":
            machine.sh(WITHOUT_DPKG)
        install(machine, files, kind)
    site.run_setup()
    site.drill(site.serving())
    assert FIRST_PAGES <= wait("the site answers", site.pages)
    return site


def remove(machine, kind):
    printed = machine.sh(REMOVE[kind])
    assert "still keeps an application from starting" in printed
    assert machine.run(f"systemctl is-active {NODE}").code != 0 and machine.sh(INSTALLED) == ""
    machine.sh(f"mkdir {DIRECTORY}/writable; test -d /var/lib/dqlitefs/var-lib-app; ls /etc/dqlitefs/*.conf")


def check_files(files, architectures, scratch):
    """Each kind has the same program, and SHA256SUMS lists all."""
    listed = output("sha256sum", "--check", "SHA256SUMS", cwd=files).count(": OK")
    assert listed == 3 * len(architectures) + 1 == len(list(files.iterdir())) - 1
    for architecture in architectures:
        deb, rpm, tar = (release_files.find(files, kind, architecture) for kind in ("deb", "rpm", "tar"))
        script = """dpkg-deb --fsys-tarfile "$1" | tar -xO ./usr/sbin/dqlitefs | tee program | sha256sum
            rpm2archive - <"$2" | tar -xzO ./usr/sbin/dqlitefs | sha256sum
            tar -xOf "$3" --wildcards '*/usr/sbin/dqlitefs' | sha256sum"""
        assert len(set(output("bash", "-eo", "pipefail", "-c", script, "-", deb, rpm, tar, cwd=scratch).split())) == 2
        header = output("readelf", "--file-header", scratch / "program")
        assert {"amd64": "X86-64", "arm64": "AArch64"}[architecture] in header
        assert b"io_uring_q_depth" in (scratch / "program").read_bytes()  # an option of the embedded libfuse
        required = output("rpm", f"--dbpath={scratch}", "--query", "--requires", "--package", rpm).split()
        assert {"libarchive.so.13()(64bit)", "libmicrohttpd.so.12()(64bit)", "libssl.so.3()(64bit)"} <= set(required)
        assert "/usr/share/licenses/dqlitefs/LGPL-2.1" in output("tar", "-tf", tar)


def test_all_kinds_hold_one_program_and_have_checksums(files, directory):
    check_files(files, [NATIVE], directory)


@pytest.mark.parametrize("kind", ["rpm", "tar"])
def test_file_is_installed_upgraded_and_removed_without_dpkg(files, later, directory, kind):
    with machines_with_journals(directory, Borrowed()) as machines:
        site = set_up_and_tour(machines, files, kind)
        leader = site.serving()
        pid = leader.sh(f"echo '# changed' >{CONFIGURATION}; systemctl show -P MainPID {NODE}")
        install(leader, later, kind)
        assert leader.sh(f"readlink /proc/{pid}/exe; cat {CONFIGURATION}") == "/usr/sbin/dqlitefs (deleted)\n# changed"
        assert site.serving() is leader
        assert leader.sh("stat -c %a /usr/sbin/dqlitefs") == "755"
        if kind == "rpm":
            assert leader.sh("rpm --query --queryformat '%{RELEASE}' dqlitefs") == "1.1"
        remove(leader, kind)
        site.wait_another_serves(leader)


def test_tar_file_refuses_what_cannot_work_and_leaves_no_outdated_file(files, directory):
    def refused(command, why):
        result = machine.run(command)
        assert result.code != 0 and why in result.err, result

    with lan.booted_machines(directory, Borrowed(), 1) as (machine,):
        machine.sh(UNPACK.format(machine.copy(release_files.find(files, "tar", NATIVE))))
        refused(f"{RUN_INSTALL} --prefix=/opt", "takes no arguments")
        machine.sh("cp -r /root/tar /srv; chmod -R go+rX /srv/tar")
        refused("setpriv --reuid 1000 sh /srv/tar/*/install", "run it as root")
        library = machine.sh("ls /usr/lib/*/libmicrohttpd.so.12")
        machine.sh(f"mv {library} /root")
        refused(RUN_INSTALL, "libmicrohttpd.so.12")
        assert machine.sh(f"{INSTALLED} ! -type d; mv /root/libmicrohttpd.so.12 {library}") == ""

        for kind in ("deb", "rpm"):
            install(machine, files, kind)
            refused(RUN_INSTALL, "use the package manager")
            machine.sh(REMOVE[kind])

        machine.sh(f"mount --bind -o noexec /root/tar /root/tar; {RUN_INSTALL}")
        machine.sh("cd /; touch usr/share/dqlitefs/old; echo usr/share/dqlitefs/old >>usr/share/dqlitefs/files")
        machine.sh(f"{RUN_INSTALL}; test ! -e /usr/share/dqlitefs/old; {REMOVE['tar']}")
        assert machine.sh(INSTALLED) == ""


@pytest.mark.soak
def test_release_has_all_kinds_for_both_processors(directory):
    check_files(release_files.build(), ["amd64", "arm64"], directory)


@pytest.mark.soak
@pytest.mark.parametrize("architecture", ["amd64", "arm64"])
def test_program_of_the_release_is_hardened(architecture):
    build = release_files.CLONE / ("build" if architecture == NATIVE else f"build/cross-{architecture}")
    assert hardened.lacks(release_files.program(architecture), build) == []


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["deb", "rpm", "tar"])
def test_file_built_from_a_git_url_passes_setup_and_a_tour(directory, kind):
    """On Debian 13, except for the rpm, which needs this machine's rpm."""
    with machines_with_journals(directory, Borrowed() if kind == "rpm" else Stock("trixie")) as machines:
        site = set_up_and_tour(machines, release_files.build(), kind)
        remove(site.serving(), kind)


@pytest.mark.soak
def test_machine_freezes_for_a_snapshot_after_the_commands_of_the_manual(directory):
    page = (TOP / "docs/reference/mounting.md").read_text().partition("## An unprivileged container")[2]
    before, after = re.findall(r"^(\S.*?) +# (?:before|after) the snapshot$", page, re.M)
    with machines_with_journals(directory, Borrowed()) as machines:
        site = Site(machines, "service")
        site.set_up()
        with Visitors(site.segment, [ADDRESS], 0.05) as visitors:
            for _ in range(3):
                leader = site.serving()
                leader.sh(f"{before} || exit")
                leader.freeze(True)
                wait("the machine is frozen", lambda: "frozen 1" in (leader.group / "cgroup.events").read_text())
                site.wait_another_serves(leader)
                leader.freeze(False)
                leader.sh(f"{after} || exit")
            site.serving().sh(f"dqlitefs status {DIRECTORY} --check=application")
        assert visitors.acknowledged and visitors.lost() == set()
