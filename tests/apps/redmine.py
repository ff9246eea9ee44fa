"""Redmine as Debian configures it, with its database and attachments in the shared directory.

That configuration has a rollback journal, a plain BEGIN and no busy timeout. Overlapping requests then fail on a local
disk too, so the site has one user. That user wants no mail, because the thread that composes it overlaps requests.
"""

import os
import re
import secrets
from urllib.parse import urlencode

import packages
from balancer import Failed
from sites import Site, User

CODE = "/usr/share/redmine"
TEMPLATE = "usr/share/redmine/templates/database-sqlite3.yml.template"
# Ruby and Redmine find their parts by absolute paths. These mounts exist only in the namespace of an instance.
AS_INSTALLED = 'mount -t overlay overlay -o "lowerdir=$1/usr:/usr" /usr && mount --bind "$2" /var/lib'
NAME = "reporter"
PASSWORD = "a test's password"
PREPARE = f"""
ActiveJob::Base.queue_adapter = :test
Redmine::DefaultData::Loader.load("en")
Project.create!(name: "Project", identifier: "project")
User.create!(login: "{NAME}", password: "{PASSWORD}", admin: true, firstname: "A", lastname: "B", mail: "a@example.org",
             mail_notification: "none")
"""


def found(pattern, page):
    match = re.search(pattern, page.decode())
    if not match:
        raise Failed(f"no {pattern} in {page[:200]!r}")
    return match[1]


class Reporter(User):
    """Logs in, opens issues, comments on them and attaches files, through the forms that a browser submits."""

    def __init__(self, port):
        super().__init__(NAME, port)
        self.actions = [self.open_issue, self.comment, self.attach]
        self.issue = None
        self.take_token("/login")
        self.submit("POST", "/login", {"username": NAME, "password": PASSWORD})
        self.take_token("/my/account")

    def take_token(self, path):
        self.web.headers["X-CSRF-Token"] = found(r'name="csrf-token" content="(.+?)"', self.web.get(path))

    def submit(self, method, path, fields):
        """Redmine accepts a form with a redirection."""
        return self.web.request(method, path, urlencode(fields), "application/x-www-form-urlencoded", 302)

    def shows(self, text):
        """The check that the current issue has that text."""
        path = self.issue
        return lambda: found(f"({text})", self.web.get(path))

    def open_issue(self):
        subject = f"Subject {self.step} of {self.name}"
        redirection = self.submit("POST", "/projects/project/issues", {"issue[subject]": subject})
        self.issue = found(r"(/issues/\d+)", redirection)
        return subject, self.shows(subject)

    def comment(self):
        if not self.issue:
            return self.open_issue()
        text = f"Comment {self.step} of {self.name}"
        self.submit("PATCH", self.issue, {"issue[notes]": text})
        return text, self.shows(text)

    def attach(self):
        if not self.issue:
            return self.open_issue()
        content = os.urandom(50_000)
        path = "/uploads.js?attachment_id=1&filename=trace.bin"
        token = found(r"\b(\d+\.[0-9a-f]{64})\b", self.web.request("POST", path, content, "application/octet-stream"))
        self.submit("PATCH", self.issue, {"attachments[1][token]": token})
        download = f"/attachments/download/{token.partition('.')[0]}/trace.bin"
        is_listed = self.shows(download)
        return download, lambda: is_listed() and self.web.expect(download, content)


class Redmine(Site):
    """Redmine with Debian's settings and one user, on all nodes behind HAProxy."""

    name = "redmine"
    debian = ["redmine", "redmine-sqlite", "thin"]
    database = "redmine_default"
    journal = "delete"
    steps = 6

    def __init__(self, workspace):
        super().__init__(workspace)
        self.secret = secrets.token_hex(16)

    def environment(self):
        return super().environment() | {"RAILS_ENV": "production", "REDMINE_INSTANCE": "default"}

    def bundle(self, *words):
        script = f'{AS_INSTALLED} && cd {CODE} && shift 2 && exec bundle "$@"'
        return ["sh", "-c", script, "sh", self.programs, self.local, *words]

    def configure(self, instance):
        """Does what the package's installation script does."""
        home = instance.local / "redmine" / "default"
        for folder in ("config", "log", "tmp", "public/plugin_assets"):
            (home / folder).mkdir(parents=True)
        (home / "files").symlink_to(self.shared / "files")
        text = (packages.root(self.name) / TEMPLATE).read_text()
        for key, value in {"DBTYPE": "sqlite3", "BASEPATH": str(self.shared), "DBNAME": self.database}.items():
            text = text.replace(f"_DBC_{key}_", value)
        (home / "config" / "database.yml").write_text(text)
        (home / "config" / "secret_key.txt").write_text(self.secret)
        instance.run(*self.bundle("install", "--local", "--quiet"))

    def install(self, instance):
        instance.run("mkdir", self.shared / "files")
        instance.run(*self.bundle("exec", "rake", "db:migrate", "SCHEMA=/dev/null"))
        instance.run(*self.bundle("exec", "ruby", "bin/rails", "runner", PREPARE))

    def server(self, instance):
        return self.bundle("exec", "thin", "start", "--address", "127.0.0.1", "--port", instance.port, "--timeout", 120)

    def users(self, port):
        return [Reporter(port)]
