"""The recipe of docs/recipes/encryption.md for an encrypted disk, in a virtual machine. The disk is a file there."""

import mmap
import shutil
from dataclasses import replace

import image
import kernels
import pytest
from ciphers import manual
from harness import PROGRAM
from machine import Machine
from scenario import succeeded, wait

SECRET = "a row that nobody may read"
MODULES = ("loop", "dm-crypt", "xts", "aes_generic", "ecb", "sha256_generic", "algif_skcipher")
MOUNT = "dqlitefs mount /srv/app --data /srv/secure/data --listen 127.0.0.1:7000"


class MachineWithCryptsetup(Machine):
    def fill_root(self, root, program, machine, system):
        super().fill_root(root, program, machine, system)
        for name in ("cryptsetup", "mkfs.ext4", "chattr"):
            source = shutil.which(name)
            assert source, f"{name} is missing: run scripts/setup --for-soak"
            (root / "bin" / name).unlink(missing_ok=True)
            shutil.copy(source, root / "bin" / name)
            image.copy_libraries(root, system, machine, source)


@pytest.mark.soak
def test_node_on_an_encrypted_disk_leaves_no_plaintext(directory):
    (recipe,) = manual("A data directory on an encrypted disk", "sh")
    with MachineWithCryptsetup(directory, replace(kernels.DEBIAN_12, more_modules=MODULES), PROGRAM) as machine:

        def sh(script):
            return succeeded(machine.sh(f"set -e; export DM_DISABLE_UDEV=1\n{script}"))

        sh("mkdir /srv/app; truncate -s 300M /disk.img; losetup /dev/loop0 /disk.img")
        sh(recipe.replace("/dev/sdX", "/dev/loop0"))
        sh(f"{MOUNT}; sqlite3 /srv/app/a.db \"CREATE TABLE t(x); INSERT INTO t VALUES('{SECRET}')\"")
        sh(f"grep -q '{SECRET}' /srv/secure/data/a.db")
        sh("dqlitefs umount /srv/app")
        wait("the disk is free", lambda: machine.sh("umount /srv/secure").code == 0)
        sh("cryptsetup close secure; sync")

        refused = machine.sh(MOUNT)
        assert refused.code == 1 and "/srv/secure" in refused.err, refused
        assert sh("ls -A /srv/secure") == ""
        # The machine's own disk holds the encrypted one, and all else that the node has written.
        with open(directory / "disk", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as disk:
            assert disk.find(b"LUKS\xba\xbe") >= 0 and disk.find(SECRET.encode()) < 0

        # As at the next boot, from /etc/crypttab and /etc/fstab.
        name, device, key, _ = sh("cat /etc/crypttab").split()
        assert device == "UUID=" + sh("cryptsetup luksUUID /dev/loop0")
        sh(f"cryptsetup open --key-file {key} /dev/loop0 {name}; mount -a; {MOUNT}")
        assert sh("sqlite3 /srv/app/a.db 'SELECT x FROM t'") == SECRET
