"""Gitea with its database, repositories and attachments in the shared directory, and users who file issues and push."""

import base64
import json
import os
import re
import secrets
import shutil
import subprocess
import time

from balancer import OPERATION, Browser, Failed
from harness import until
from sites import Site, User

ACCOUNT = "nobody"  # Gitea refuses to run as root
AS_ACCOUNT = ["setpriv", f"--reuid={ACCOUNT}", "--regid=nogroup", "--clear-groups", "--pdeathsig=KILL"]
REPORTERS = ["reporter1", "reporter2"]
DEVELOPERS = ["developer1", "developer2"]
REPOSITORY = f"{REPORTERS[0]}/project"
API = f"/api/v1/repos/{REPOSITORY}"
# What git prints when another push to the same branch came first.
OVERTAKEN = re.compile(r"fetch first|non-fast-forward|failed to update ref|cannot lock ref")
# docs/recipes/frameworks.md explains the settings that several instances need.
CONFIGURATION = """
RUN_USER = {account}
WORK_PATH = {local}

[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true

[database]
DB_TYPE = sqlite3
PATH = {shared}/gitea.db
SQLITE_JOURNAL_MODE = WAL&cache=private
SQLITE_TIMEOUT = 20000

[repository]
ROOT = {shared}/repositories

[storage]
PATH = {shared}/storage

[session]
PROVIDER = db

[indexer]
ISSUE_INDEXER_TYPE = db

[cache]
ITEM_TTL = -1

[git.config]
core.createObject = rename

[security]
INSTALL_LOCK = true
SECRET_KEY = {secret}
INTERNAL_TOKEN = {secret}

[oauth2]
JWT_SECRET = {secret}

[cron.update_checker]
ENABLED = false

[log]
LEVEL = Warn
"""


class Member(User):
    def __init__(self, name, port, token):
        super().__init__(name, port)
        self.web.headers["Authorization"] = "Basic " + base64.b64encode(f"{name}:{token}".encode()).decode()

    def expect_field(self, path, field, value):
        found = json.loads(self.web.get(path))[field]
        if found != value:
            raise Failed(f"GET {path}: {field} is {found!r} instead of {value!r}")


class Reporter(Member):
    """Opens issues, attaches files to them, and comments."""

    def __init__(self, *words):
        super().__init__(*words)
        self.actions = [self.open_issue, self.attach, self.comment, self.attach]
        self.open_issue()

    def open_issue(self):
        title = f"Issue {self.step} of {self.name}"
        number = self.web.post(f"{API}/issues", {"title": title})["number"]
        path = self.issue = f"{API}/issues/{number}"
        return f"issue {number}", lambda: self.expect_field(path, "title", title)

    def attach(self):
        content = os.urandom(50_000)
        uuid = self.web.upload(f"{self.issue}/assets", "screenshot.png", content)["uuid"]
        return f"attachment {uuid}", lambda: self.web.expect(f"/attachments/{uuid}", content)

    def comment(self):
        text = f"Comment {self.step} of {self.name}"
        number = self.web.post(f"{self.issue}/comments", {"body": text})["id"]
        return f"comment {number}", lambda: self.expect_field(f"{API}/issues/comments/{number}", "body", text)


class Developer(Member):
    """Pushes to a branch of their own and to main, for which the developers compete."""

    def __init__(self, name, port, token, folder):
        super().__init__(name, port, token)
        self.actions = [lambda: self.push("main"), lambda: self.push(name)]
        self.url = f"http://127.0.0.1:{port}/{REPOSITORY}.git"
        self.folder = folder
        folder.mkdir()
        self.git("init", "--quiet")
        self.git("fetch", self.url, "main")
        self.git("push", self.url, f"FETCH_HEAD:refs/heads/{name}")

    def git(self, *words):
        settings = [
            f"user.name={self.name}",
            f"user.email={self.name}@example.org",
            f"http.extraHeader=Authorization: {self.web.headers['Authorization']}",
            f"http.extraHeader={OPERATION}: {self.web.operation}",
        ]
        result = subprocess.run(
            ["git", *(word for setting in settings for word in ("-c", setting)), *words],
            cwd=self.folder,
            env={"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_TERMINAL_PROMPT": "0"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        if result.returncode != 0:
            raise Failed(f"git {words[0]}: {' '.join(result.stderr.split())}")

    def commit_on(self, branch, name, content):
        self.git("fetch", self.url, branch)
        self.git("checkout", "--quiet", "--force", "--detach", "FETCH_HEAD")
        (self.folder / name).write_bytes(content)
        # The server stores up to 100 objects of a push as loose files, and more as a pack.
        for i in range(120 if self.step % 4 == 2 else 0):
            (self.folder / f"source-{i}.txt").write_text(secrets.token_hex(100))
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message", name)

    def push(self, branch):
        name, content = f"{self.name}-{self.step}.txt", secrets.token_hex(500).encode()
        for attempts_left in reversed(range(20 if branch == "main" else 1)):
            self.commit_on(branch, name, content)
            try:
                self.git("push", self.url, f"HEAD:refs/heads/{branch}")
                break
            except Failed as error:
                if not attempts_left or not OVERTAKEN.search(str(error)):
                    raise
        return f"push of {name}", lambda: self.web.expect(f"{API}/raw/{name}?ref={branch}", content)


class Gitea(Site):
    """Gitea with attachments and pushes, on all nodes behind HAProxy. Needs micromamba."""

    name = "gitea"
    conda = ["gitea"]
    database = "gitea.db"
    steps = 1
    think_s = 0.5

    def __init__(self, workspace):
        super().__init__(workspace)
        workspace.base.chmod(0o711)
        self.secret = secrets.token_urlsafe(32)
        self.command = [*AS_ACCOUNT, self.programs / "usr/bin/gitea", "--config", self.local / "app.ini"]
        self.tokens = {}

    def configure(self, instance):
        values = {"local": self.local, "shared": self.shared, "port": instance.port, "secret": self.secret}
        (instance.local / "app.ini").write_text(CONFIGURATION.format(account=ACCOUNT, **values))
        for path in (instance.local, instance.local / "app.ini"):
            shutil.chown(path, ACCOUNT)
        instance.run("chown", ACCOUNT, self.shared)

    def environment(self):
        return super().environment() | {"USER": ACCOUNT}

    def install(self, instance):
        instance.run(*self.command, "migrate")
        for name in REPORTERS + DEVELOPERS:
            words = ["--username", name, "--email", f"{name}@example.org", "--admin", "--random-password"]
            words += ["--must-change-password=false", "--access-token"]
            said = instance.run(*self.command, "admin", "user", "create", *words)
            self.tokens[name] = re.search(r"\b[0-9a-f]{40}\b", said)[0]

    def server(self, instance):
        return [*self.command, "web"]

    def users(self, port):
        owner = Browser(port)
        owner.headers["Authorization"] = f"token {self.tokens[REPORTERS[0]]}"
        owner.post("/api/v1/user/repos", {"name": "project", "auto_init": True, "default_branch": "main"})
        users = [Reporter(name, port, self.tokens[name]) for name in REPORTERS]
        return users + [Developer(name, port, self.tokens[name], self.workspace.base / name) for name in DEVELOPERS]

    def recover(self, instance):
        """A killed git leaves lock files, which keep all nodes out. A running one holds none for a minute."""
        find = ["find", self.shared / "repositories", "-ignore_readdir_race", "-name", "objects", "-prune", "-o"]
        find += ["-name", "*.lock", "!", "-newermt", f"@{time.time()}"]
        find += ["(", "-mmin", "+1", "-exec", "rm", "{}", "+", "-o", "-print", ")"]
        until("the lock files from before the crash are gone", lambda: not instance.run(*find), 180, 1)

    def verify(self, instance):
        repository = self.shared / "repositories" / f"{REPOSITORY}.git"
        instance.run(*AS_ACCOUNT, "git", "--git-dir", repository, "fsck", "--full", "--strict")
