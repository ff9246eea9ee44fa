"""The Django site in website/ under Gunicorn: accounts, sessions in the database, and uploads."""

import os
import shutil
from pathlib import Path

from balancer import Failed
from sites import Site, User

SOURCE = Path(__file__).resolve().parent / "website"
PYTHON = "/usr/bin/python3"


class Author(User):
    """Posts notes with an attachment, replaces an avatar, and deletes notes."""

    def __init__(self, name, port):
        super().__init__(name, port)
        self.actions = [self.post, self.change_avatar, self.post, self.delete, self.post_large]
        self.notes = []
        self.web.post("/accounts", {"name": name})

    def post(self, size=20_000):
        content = os.urandom(size)
        # All users choose the same file names, so the storage has to settle collisions with O_EXCL.
        note = self.web.upload("/notes", f"photo-{self.step}.jpg", content)["id"]
        self.notes.append(note)

        def check():
            if f"by {self.name}".encode() not in self.web.get(f"/notes/{note}"):
                raise Failed(f"note {note} has another author")
            self.web.expect(f"/notes/{note}/attachment", content)

        return f"note {note}", check

    def post_large(self):
        return self.post(300_000)

    def change_avatar(self):
        content = os.urandom(3000 + self.step % 7)
        self.checks.pop("avatar", None)
        self.web.upload("/avatar", "avatar.png", content)
        return "avatar", lambda: self.web.expect("/avatar", content)

    def delete(self):
        if not self.notes:
            return None
        note = self.notes.pop()
        self.checks.pop(f"note {note}", None)
        self.web.request("DELETE", f"/notes/{note}", status=204)
        return f"deletion of note {note}", lambda: self.web.get(f"/notes/{note}", status=404)


class DjangoSite(Site):
    """A Django site with uploads, on all nodes behind HAProxy."""

    name = "django-site"
    debian = ["python3-django", "python3-gunicorn"]
    database = "site.sqlite3"
    steps = 10

    def __init__(self, workspace):
        super().__init__(workspace)
        self.code = shutil.copytree(SOURCE, workspace.base / "website")  # Python writes byte code beside it

    def environment(self):
        return super().environment() | {
            "PYTHONPATH": f"{self.code}:{self.programs}/usr/lib/python3/dist-packages",
            "DJANGO_SETTINGS_MODULE": "settings",
            "SITE_DATA": str(self.shared),
        }

    def install(self, instance):
        instance.run("sqlite3", self.shared / self.database, "PRAGMA journal_mode=WAL")
        instance.run(PYTHON, "-m", "django", "makemigrations", "notes")
        instance.run(PYTHON, "-m", "django", "migrate")

    def server(self, instance):
        options = ["--bind", f"127.0.0.1:{instance.port}", "--workers", 2, "--preload", "--timeout", 120]
        return [PYTHON, "-m", "gunicorn", *options, "django.core.wsgi:get_wsgi_application()"]

    def users(self, port):
        return [Author(f"author{i}", port) for i in range(1, 5)]
