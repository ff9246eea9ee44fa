"""An operator's terminal on a booted machine."""

import contextlib
import os
import select
import subprocess

from booted import PATIENCE
from small_app import wait


class Terminal:
    """Runs a command below a shell. When that ends by a hang-up, the kernel signals the whole process group."""

    def __init__(self, machine, command):
        self.shown = ""
        self.fd, side = os.openpty()
        # With noflsh, Ctrl-C discards no output.
        script = f"stty noflsh; trap : INT; {command}; echo exit $?"
        words = [*machine.inside(), "setsid", "--wait", "--ctty", "sh", "-c", script]
        self.process = subprocess.Popen(words, stdin=side, stdout=side, stderr=side)
        os.close(side)

    def shows(self, text):
        with contextlib.suppress(OSError):  # all programs have closed it
            while select.select([self.fd], [], [], 0)[0]:
                self.shown += os.read(self.fd, 4096).decode()
        return text in self.shown

    def answer(self, question, line):
        wait(question, lambda: self.shows(question))
        self.shown = ""
        os.write(self.fd, f"{line}\n".encode())

    def interrupt_until(self, text):
        wait(text, lambda: self.shows(text) or not os.write(self.fd, b"\x03"))

    def hang_up(self):
        os.close(self.fd)
        self.process.wait(PATIENCE)
