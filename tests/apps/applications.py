"""The applications that scripts/apps drives, each by its own commands, as its users do.

What they store are entries with names of their own ("entry-7"), so that the driver can tell from what an
application shows which of them it has. A new one is a class with its packages, begin(), write() and read(), and
a word in ALL.
"""

import json
import os
import re
import subprocess
import urllib.error
import urllib.request

import packages
from harness import Hang, free_port, run, until

# The mount is at the same place for the applications of all nodes, as it is on machines of their own.
ENTER = 'mount --bind "$1" "$2" && cd "$2/$3" && shift 3 && exec "$@"'


class Failed(Exception):
    """What the application said when it could not do what it was asked."""


def last_line(text):
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    return lines[-1] if lines else "no word"


class Application:
    name = None  # what scripts/apps is told
    debian = []  # its packages there; the first one's version is told
    npm = []  # and there
    databases = []  # that have to be there in the end
    attempts = 1  # that its first write may need after another node wrote

    def __init__(self, workspace):
        self.workspace = workspace
        self.home = workspace.base / "home"  # of the user, outside of the mount
        self.home.mkdir()
        self.mnt = workspace.base / "app"
        self.mnt.mkdir()

    def environment(self):
        return {"HOME": str(self.home), "USER": "ann", "LC_ALL": "C.UTF-8"} | packages.environment(self.name)

    def file(self, pattern):
        """One of the files in its packages."""
        return next(packages.root(self.name).glob(pattern))

    def inside(self, node, directory, command):
        shell = ["sh", "-c", ENTER, "sh", node.mnt, self.mnt, directory]
        words = ["unshare", "--mount", "--propagation", "slave", *shell, *command]
        return [str(word) for word in words]

    def run(self, node, *command, directory=".", stdin="", timeout=60):
        try:
            result = run(self.inside(node, directory, command), timeout, stdin, self.environment())
        except Hang:
            raise Failed(f"it tries for ever: ended after {timeout} s") from None
        if result.code != 0:
            raise Failed(last_line(result.err or result.out))
        return result.out

    def begin(self, node):
        """Makes its data, on the leader."""

    def write(self, node, entry):
        """Returns when the application says that it has stored it; else Failed."""
        raise NotImplementedError

    def read(self, node):
        """Text that names all entries which the application has."""
        raise NotImplementedError

    def take_over(self, node):
        """What its user does on the new leader before going on there."""

    def leave(self, node):
        """Ends what runs on that node."""


class Fossil(Application):
    """The repository, and a check-out beside it whose .fslckout is a database, too."""

    name = "fossil"
    debian = ["fossil"]
    databases = ["project.fossil", "work/.fslckout"]

    def begin(self, node):
        self.run(node, "fossil", "init", "project.fossil")
        self.run(node, "mkdir", "work")
        self.run(node, "fossil", "open", "../project.fossil", directory="work")
        self.run(node, "touch", "notes", directory="work")
        self.run(node, "fossil", "add", "notes", directory="work")

    def write(self, node, entry):
        # of another length each time: by that, and the second, fossil sees that a file has changed
        content = f"{entry}\n" * int(entry.partition("-")[2])
        self.run(node, "sh", "-c", "cat >notes", directory="work", stdin=content)
        self.run(node, "fossil", "commit", "--no-warnings", "-m", entry, directory="work")

    def read(self, node):
        return self.run(node, "fossil", "timeline", "-n", "0", "-R", "project.fossil")


class Subversion(Application):
    """A working copy, whose wc.db is the database. The repository is on a server."""

    name = "subversion"
    debian = ["subversion"]
    databases = ["work/.svn/wc.db"]

    def begin(self, node):
        self.server = self.workspace.base / "server"
        self.run(node, "svnadmin", "create", self.server)
        self.run(node, "svn", "checkout", f"file://{self.server}", "work")

    def take_over(self, node):
        """An interrupted command leaves the working copy locked, or behind its own commit, as on a local disk."""
        self.run(node, "svn", "cleanup", directory="work")
        self.run(node, "svn", "update", "--accept=working", directory="work")

    def write(self, node, entry):
        self.run(node, "sh", "-c", 'echo "$1" >"$1"', "sh", entry, directory="work")
        self.run(node, "svn", "add", entry, directory="work")
        self.run(node, "svn", "commit", "--force-log", "-m", entry, directory="work")

    def read(self, node):
        return self.run(node, "svn", "info", "-R", "--show-item", "relative-url", "work")


class Mailman(Application):
    """Mailman 3 with all of its data in the mount. Each command takes locks by hard links (flufl.lock)."""

    name = "mailman"
    debian = ["mailman3"]
    databases = ["var/data/mailman.db"]

    SETTINGS = """
[mailman]
layout: here
[paths.here]
var_dir: {}/var
[mta]
incoming: mailman.mta.null.NullMTA
"""

    def environment(self):
        return super().environment() | {"PYTHONDONTWRITEBYTECODE": ""}

    def mailman(self, node, *words):
        program = self.file("usr/lib/mailman3/bin/mailman")
        return self.run(node, program, "--run-as-root", "-C", self.home / "mailman.cfg", *words)

    def begin(self, node):
        (self.home / "mailman.cfg").write_text(self.SETTINGS.format(self.mnt))
        self.mailman(node, "info")

    def write(self, node, entry):
        self.mailman(node, "create", f"{entry}@example.com")

    def read(self, node):
        return self.mailman(node, "lists")


class Django(Application):
    """A project with the accounts that Django brings, in its sqlite3 backend."""

    name = "django"
    debian = ["python3-django"]
    databases = ["project.sqlite3"]

    SETTINGS = """
SECRET_KEY = "of a test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
DATABASES = {{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": "{}/project.sqlite3"}}}}
"""

    def environment(self):
        env = super().environment()
        env["PYTHONPATH"] += f":{self.home}"
        env["PYTHONDONTWRITEBYTECODE"] = ""  # the unpacked package has no byte code until its first run
        return env | {"DJANGO_SETTINGS_MODULE": "project_settings", "DJANGO_SUPERUSER_PASSWORD": "secret"}

    def manage(self, node, *words):
        return self.run(node, "/usr/bin/python3", "-m", "django", *words)

    def begin(self, node):
        (self.home / "project_settings.py").write_text(self.SETTINGS.format(self.mnt))
        self.manage(node, "migrate")

    def write(self, node, entry):
        words = ["--noinput", "--username", entry, "--email", f"{entry}@example.org"]
        self.manage(node, "createsuperuser", *words)

    def read(self, node):
        return self.manage(node, "dumpdata", "auth.user")


class Perl(Application):
    """A program that uses DBD::SQLite, in WAL mode."""

    name = "perl"
    debian = ["libdbd-sqlite3-perl", "libdbi-perl"]
    databases = ["perl"]

    CONNECT = 'use DBI; my $db = DBI->connect("dbi:SQLite:dbname=perl", "", "", {RaiseError => 1, PrintError => 0});'
    CONNECT += "$db->sqlite_busy_timeout(3000);"  # instead of 30 s, which a refused writer waits in vain

    def program(self, node, text, *words):
        return self.run(node, "perl", "-e", self.CONNECT + text, *words)

    def begin(self, node):
        self.program(node, '$db->do("PRAGMA journal_mode=WAL"); $db->do("CREATE TABLE entries(name UNIQUE)");')

    def write(self, node, entry):
        self.program(
            node,
            "$db->begin_work;"
            'my $count = $db->selectrow_array("SELECT count(*) FROM entries");'
            '$db->do("INSERT INTO entries VALUES(?)", undef, $ARGV[0]);'
            "$db->commit;",
            entry,
        )

    def read(self, node):
        return self.program(node, 'print "$_->[0]\\n" for @{$db->selectall_arrayref("SELECT name FROM entries")};')


class BetterSqlite3(Application):
    """A program for Node that uses it by way of Knex, in WAL mode."""

    name = "better-sqlite3"
    npm = ["better-sqlite3@13", "knex@3"]
    databases = ["knex.sqlite"]

    CONNECT = """
const knex = require("knex")({
  client: "better-sqlite3", connection: {filename: "knex.sqlite"}, useNullAsDefault: true});
const entry = process.argv[1];
const work = async () => { %s };
work().catch(error => { console.error(error.message); process.exitCode = 1; }).finally(() => knex.destroy());
"""

    def program(self, node, text, *words):
        return self.run(node, "node", "-e", self.CONNECT % text, *words)

    def begin(self, node):
        self.program(
            node,
            'await knex.raw("PRAGMA journal_mode=WAL");'
            'await knex.schema.createTable("entries", t => { t.increments(); t.string("name").unique(); });',
        )

    def write(self, node, entry):
        self.program(node, 'await knex.transaction(t => t("entries").insert({name: entry}));', entry)

    def read(self, node):
        return self.program(node, 'console.log((await knex("entries").pluck("name")).join("\\n"));')


class Newsboat(Application):
    """A reader of feeds that keeps the articles in a database."""

    name = "newsboat"
    debian = ["newsboat"]
    databases = ["cache.db"]

    FEED = """<?xml version="1.0"?>
<rss version="2.0"><channel><title>News</title><link>http://localhost/</link><description>News</description>
<item><title>{0}</title><link>http://localhost/{0}</link><guid>{0}</guid><description>{0}</description></item>
</channel></rss>
"""

    def newsboat(self, node, *words):
        return self.run(node, "newsboat", "-u", self.home / "urls", "-c", "cache.db", *words)

    def write(self, node, entry):
        (self.home / "urls").write_text(f"file://{self.home}/feed.xml\n")
        (self.home / "feed.xml").write_text(self.FEED.format(entry))
        self.newsboat(node, "-x", "reload")
        # its exit code does not tell
        if entry not in re.findall(r"entry-\d+", self.read(node)):
            raise Failed("the article is not there after a reload")

    def read(self, node):
        return self.run(node, "sqlite3", "-readonly", "cache.db", "SELECT title FROM rss_item")


class Server(Application):
    """One that runs on each node, and has the database open all the time."""

    def __init__(self, workspace):
        super().__init__(workspace)
        self.servers = {}

    def start(self, node, command, answers):
        """Returns when answers() does not fail any more."""
        log = self.directory(node) / "log"
        with open(log, "ab") as out:
            process = subprocess.Popen(
                self.inside(node, ".", command),
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                env=dict(os.environ, **self.environment()),
            )
        self.workspace.children.append(process)
        self.servers[node] = process

        def check():
            if process.poll() is not None:
                raise Failed(last_line(log.read_text(errors="replace")))
            try:
                return answers() is not None
            except Failed:
                return False

        until(f"{self.name} on {node} answers", check, 30)

    def directory(self, node):
        """For its sockets, and what else is not for the mount."""
        directory = self.home / node.name
        directory.mkdir(exist_ok=True)
        return directory

    def leave(self, node):
        if node in self.servers:
            process = self.servers.pop(node)
            process.terminate()
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:  # fail2ban, when it has lost its database
                process.kill()
                process.wait(10)


class PowerDNS(Server):
    """A name server on each node. Entries come by its HTTP API."""

    name = "powerdns"
    debian = ["pdns-backend-sqlite3", "pdns-server"]
    databases = ["pdns.sqlite3"]
    attempts = 3  # it reads and then writes after a plain BEGIN, and the other nodes have the database open

    def __init__(self, workspace):
        super().__init__(workspace)
        self.ports = {}

    def begin(self, node):
        schema = self.file("usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql")
        self.run(node, "sqlite3", "-bail", "pdns.sqlite3", stdin=schema.read_text())
        zone = {"name": "example.org.", "kind": "Native", "nameservers": ["ns.example.org."]}
        self.ask(node, "POST", "", zone)

    def serve(self, node):
        self.ports[node] = free_port()
        options = {
            "config-dir": self.directory(node),
            "socket-dir": self.directory(node),
            "module-dir": self.file("usr/lib/*/pdns"),
            "launch": "gsqlite3",
            "gsqlite3-database": self.mnt / "pdns.sqlite3",
            "local-address": "127.0.0.1",
            "local-port": free_port(),
            "webserver": "yes",
            "webserver-address": "127.0.0.1",
            "webserver-port": self.ports[node],
            "api": "yes",
            "api-key": "secret",
            "daemon": "no",
            "guardian": "no",
            "security-poll-suffix": "",
        }
        command = ["pdns_server", *(f"--{key}={value}" for key, value in options.items())]
        self.start(node, command, lambda: self.ask(node, "GET", ""))

    def ask(self, node, method, path, content=None):
        if node not in self.servers:
            self.serve(node)
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.ports[node]}/api/v1/servers/localhost/zones{path}",
            json.dumps(content).encode() if content else None,
            {"X-API-Key": "secret", "Content-Type": "application/json"},
            method=method,
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as reply:
                return reply.read().decode()
        except urllib.error.HTTPError as error:
            raise Failed(f"{error.code}: {last_line(error.read().decode())}") from None
        except OSError as error:
            raise Failed(str(error)) from None

    def write(self, node, entry):
        record = {"content": f'"{entry}"', "disabled": False}
        rrset = {"name": f"{entry}.example.org.", "type": "TXT", "ttl": 60, "changetype": "REPLACE"}
        self.ask(node, "PATCH", "/example.org.", {"rrsets": [rrset | {"records": [record]}]})

    def read(self, node):
        return self.ask(node, "GET", "/example.org.")


class Fail2ban(Server):
    """It keeps the banned addresses, with journal_mode=MEMORY and synchronous=OFF."""

    name = "fail2ban"
    debian = ["fail2ban"]
    databases = ["fail2ban.sqlite3"]

    CONFIGURATION = """[Definition]
loglevel = INFO
logtarget = STDOUT
syslogsocket = auto
dbfile = {}/fail2ban.sqlite3
dbpurgeage = 1d
dbmaxmatches = 10
"""
    JAIL = """[entries]
enabled = true
backend = polling
logpath = {}/auth.log
failregex = ^from <HOST>$
bantime = 1d
"""

    def begin(self, node):
        (self.home / "auth.log").touch()
        (self.home / "fail2ban.conf").write_text(self.CONFIGURATION.format(self.mnt))
        (self.home / "jail.conf").write_text(self.JAIL.format(self.home))

    def client(self, node, *words):
        return self.run(node, "fail2ban-client", *self.options_of(node), *words)

    def options_of(self, node):
        directory = self.directory(node)
        return ["-c", self.home, "-s", directory / "socket", "-p", directory / "pid"]

    def write(self, node, entry):
        if node not in self.servers:
            command = ["fail2ban-server", "-x", "-f", *self.options_of(node), "start"]
            self.start(node, command, lambda: self.client(node, "status", "entries"))
        self.client(node, "set", "entries", "banip", f"192.0.2.{entry.partition('-')[2]}")
        # it bans a moment later, and does not tell whether it could store that
        try:
            until("the ban is stored", lambda: entry in self.read(node).split(), 10, 0.2)
        except AssertionError as error:
            raise Failed(str(error)) from None

    def read(self, node):
        query = "SELECT replace(ip, '192.0.2.', 'entry-') FROM bans"
        return self.run(node, "sqlite3", "-readonly", "-cmd", ".timeout 5000", "fail2ban.sqlite3", query)

    def take_over(self, node):
        self.leave(node)  # where it could not write it did not start, and has to be started again


class Gdal(Application):
    """Places in a GeoPackage."""

    name = "gdal"
    debian = ["gdal-bin"]
    databases = ["places.gpkg"]

    def environment(self):
        share = self.file("usr/share")
        return super().environment() | {"GDAL_DATA": str(share / "gdal"), "PROJ_LIB": str(share / "proj")}

    def write(self, node, entry):
        (self.home / "place.csv").write_text(f"name,x,y\n{entry},7,50\n")
        words = ["-nln", "places", "-oo", "X_POSSIBLE_NAMES=x", "-oo", "Y_POSSIBLE_NAMES=y"]
        there = ["-update", "-append"] if self.run(node, "ls").split() else []
        self.run(node, "ogr2ogr", "-f", "GPKG", *there, *words, "places.gpkg", self.home / "place.csv")

    def read(self, node):
        return self.run(node, "ogrinfo", "-ro", "places.gpkg", "places")


class Rpm(Application):
    """The database of installed packages, in WAL mode. Each new leader has it made anew in another directory, which then
    takes the place of the one that it is in."""

    name = "rpm"
    debian = ["rpm"]
    databases = ["rpm/rpmdb.sqlite"]

    SPEC = """Name: {0}
Version: 1
Release: 1
Summary: {0}
License: none
BuildArch: noarch
%description
%files
"""

    def environment(self):
        return super().environment() | {"RPM_CONFIGDIR": str(self.file("usr/lib/rpm"))}

    def write(self, node, entry):
        spec = self.home / "entry.spec"
        spec.write_text(self.SPEC.format(entry))
        self.run(node, "rpmbuild", "-bb", "--define", f"_topdir {self.home}", spec)
        package = self.home / "RPMS" / "noarch" / f"{entry}-1-1.noarch.rpm"
        self.rpm(node, "rpm", "-i", "--justdb", "--nodeps", package)

    def read(self, node):
        return self.rpm(node, "rpm", "-qa", "--qf", "%{NAME}\\n")

    def take_over(self, node):
        self.rpm(node, "rpmdb", "--rebuilddb")  # for `rpm --rebuilddb`, which looks for it in /usr

    def rpm(self, node, program, *words):
        return self.run(node, program, "--dbpath", self.mnt / "rpm", *words)


class GitAnnex(Application):
    """A repository of git with git-annex, which keeps databases in .git."""

    name = "git-annex"
    debian = ["git-annex"]
    databases = ["repository/.git/annex/keysdb/db"]

    def begin(self, node):
        (self.home / ".gitconfig").write_text("[user]\nname = Ann\nemail = ann@example.org\n")
        self.run(node, "git", "init", "-q", "repository")
        self.run(node, "git", "annex", "init", directory="repository")

    def write(self, node, entry):
        self.run(node, "sh", "-c", 'echo "$1" >"$1"', "sh", entry, directory="repository")
        self.run(node, "git", "annex", "add", entry, directory="repository")
        self.run(node, "git", "commit", "-q", "-m", entry, directory="repository")

    def read(self, node):
        # of those that are committed, the ones whose content is here
        self.run(node, "git", "fsck", "--no-dangling", directory="repository")
        return self.run(node, "git", "annex", "find", "--branch=HEAD", directory="repository")


class MediaWiki(Application):
    """A wiki, by its own maintenance scripts."""

    name = "mediawiki"
    debian = ["mediawiki", "php-cli", "php-sqlite3", "php-mbstring", "php-xml", "php-intl"]
    databases = ["wiki/wiki.sqlite"]
    PARTS = ("dom", "iconv", "intl", "mbstring", "pdo", "pdo_sqlite", "sqlite3", "xml", "xmlreader", "simplexml")
    PARTS += ("ctype", "fileinfo", "tokenizer", "posix", "calendar")

    def environment(self):
        return super().environment() | {"MW_CONFIG_FILE": str(self.home / "LocalSettings.php")}

    def script(self, node, name, *words, stdin=""):
        wiki = packages.root(self.name) / "usr/share/mediawiki"
        loaded = [f"-dextension_dir={self.file('usr/lib/php/2*')}"]
        loaded += [f"-dextension={part}" for part in self.PARTS]
        return self.run(node, "php8.2", *loaded, wiki / "maintenance" / f"{name}.php", *words, stdin=stdin)

    def begin(self, node):
        place = ["--dbtype", "sqlite", "--dbname", "wiki", "--dbpath", self.mnt / "wiki"]
        place += ["--confpath", self.home, "--server", "http://localhost", "--scriptpath", "/w"]
        self.script(node, "install", *place, "--pass", "a secret of a test", "Wiki", "Ann")

    def write(self, node, entry):
        self.script(node, "edit", "--user", "Ann", "--summary", entry, entry, stdin=entry)

    def read(self, node):
        return self.script(node, "dumpBackup", "--current", "--quiet")


class Chromium(Application):
    """A browser whose profile is on the mount. Entries are pages that it has visited."""

    name = "chromium"
    debian = ["chromium", "chromium-common", "libpulse0"]  # unpacked even if the machine has them
    databases = ["profile/Default/History", "profile/Default/Cookies"]

    def environment(self):
        env = super().environment()
        env["LD_LIBRARY_PATH"] += f":{self.file('usr/lib/*-linux-gnu*/pulseaudio')}"
        return env

    def write(self, node, entry):
        page = self.home / f"{entry}.html"
        page.write_text(f"<title>{entry}</title>{entry}")
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", f"--user-data-dir={self.mnt}/profile"]
        program = packages.root(self.name) / "usr/lib/chromium/chromium"
        self.run(node, program, *options, "--dump-dom", f"file://{page}")
        if entry not in re.findall(r"entry-\d+", self.read(node)):
            raise Failed("the page is not in its history")

    def read(self, node):
        query = "SELECT title FROM urls"
        return self.run(node, "sqlite3", "-readonly", "-cmd", ".timeout 5000", "profile/Default/History", query)


ALL = {
    one.name: one
    for one in (
        Fossil,
        Subversion,
        Mailman,
        Django,
        Perl,
        BetterSqlite3,
        Newsboat,
        PowerDNS,
        Fail2ban,
        Gdal,
        Rpm,
        GitAnnex,
        MediaWiki,
        Chromium,
    )
}
