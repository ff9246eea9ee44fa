"""Radicale, a CalDAV and CardDAV server, with its collections in the shared directory.

It uses no database. Each request takes an flock on `.Radicale.lock`, and a write replaces a file by a rename.
"""

import base64

from balancer import Failed
from sites import Site, User

PYTHON = "/usr/bin/python3"
ACCOUNT = "team"
CALENDAR = f"/{ACCOUNT}/calendar"
MEETING = f"{CALENDAR}/meeting.ics"
END = "END:VEVENT"
ATTEMPTS = 200  # of an update that other users overtake


def event(uid):
    lines = ["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:dqlitefs", "BEGIN:VEVENT", f"UID:{uid}"]
    lines += ["DTSTAMP:20260101T090000Z", "DTSTART:20260102T090000Z", END, "END:VCALENDAR", ""]
    return "\r\n".join(lines)


class Client(User):
    """Creates events of its own, and adds comments to one event that all users change."""

    def __init__(self, name, port):
        super().__init__(name, port)
        self.web.headers["Authorization"] = "Basic " + base64.b64encode(f"{ACCOUNT}:".encode()).decode()
        self.actions = [self.comment, self.create, self.comment]

    def put(self, path, text, headers=None):
        self.web.request("PUT", path, text, "text/calendar", 201, headers)

    def expect_line(self, path, line):
        if line not in self.web.get(path).decode().splitlines():
            raise Failed(f"GET {path}: no line {line}")

    def create(self):
        uid = f"{self.name}-{self.step}"
        path = f"{CALENDAR}/{uid}.ics"
        self.put(path, event(uid))
        return f"event {uid}", lambda: self.expect_line(path, f"UID:{uid}")

    def comment(self):
        """With If-Match, the server refuses the update if the event has changed since the GET."""
        line = f"COMMENT:{self.name}-{self.step}"
        for attempts_left in reversed(range(ATTEMPTS)):
            text = self.web.get(MEETING).decode().replace(END, f"{line}\r\n{END}")
            try:
                self.put(MEETING, text, {"If-Match": self.web.etag})
                break
            except Failed as error:
                if not attempts_left or error.status != 412:
                    raise
        return line, lambda: self.expect_line(MEETING, line)


class Radicale(Site):
    """Radicale with users who change one event, on all nodes behind HAProxy."""

    name = "radicale"
    debian = ["python3-radicale"]
    journal = "no database"
    steps = 4

    def environment(self):
        return super().environment() | {"PYTHONPATH": f"{self.programs}/usr/lib/python3/dist-packages"}

    def install(self, instance):
        """The server creates what it needs."""

    def command(self, *words):
        return [PYTHON, "-B", "-m", "radicale", "--config", "--storage-filesystem-folder", self.shared, *words]

    def server(self, instance):
        return self.command("--hosts", f"127.0.0.1:{instance.port}")

    def users(self, port):
        users = [Client(f"client{i}", port) for i in range(1, 4)]
        users[0].web.request("MKCALENDAR", CALENDAR, status=201)
        users[0].put(MEETING, event("meeting"))
        return users

    def verify(self, instance):
        instance.run(*self.command("--verify-storage"))
