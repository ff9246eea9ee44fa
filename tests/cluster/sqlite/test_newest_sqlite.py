"""The lookup of the newest SQLite gives that version or fails. Stand-ins answer for the registries."""

import pytest

import sqlite_builds
from sqlite_builds import CARRIERS, WASM, Unavailable


@pytest.fixture
def newest(monkeypatch):
    def look_up(wasm, carried, conda=(), source_id="the release"):
        def from_npm(package, _):
            if package.startswith(WASM):
                return b"\0the release\0"
            version = carried[list(CARRIERS).index(package.rpartition("@")[0])]
            return f'#define SQLITE_VERSION  "{version}"\n#define SQLITE_SOURCE_ID  "{source_id}"\n'.encode()

        monkeypatch.setattr(sqlite_builds, "npm_view", lambda package, _: wasm if package == WASM else "1.0.0")
        monkeypatch.setattr(sqlite_builds, "from_npm", from_npm)
        monkeypatch.setattr(sqlite_builds, "conda_versions", lambda: conda)
        monkeypatch.setattr(sqlite_builds, "from_conda", lambda _: "conda-forge")
        monkeypatch.setattr(sqlite_builds, "compiled", lambda *_: "compiled")
        return sqlite_builds.newest.__wrapped__()

    return look_up


def test_highest_version_is_chosen_and_a_build_of_conda_forge_is_preferred(newest):
    wasm = ["3.100.0-build1", "3.41.2", "3.99.0-build2", "3.101.0-alpha1"]
    assert newest(wasm, ["3.99.0", "3.100.0"], ["3.99.0"]) == ("3.100.0", "compiled")
    assert newest(wasm, ["3.99.0", "3.100.0"], ["3.100.0"]) == ("3.100.0", "conda-forge")
    assert newest(wasm, ["3.99.0", "3.100.0"], ["3.100.1"]) == ("3.100.1", "conda-forge")


def test_older_or_unconfirmed_source_is_refused(newest):
    with pytest.raises(Unavailable, match="3.56.0 is released, and no package"):
        newest(["3.55.0-build1", "3.56.0-build1"], ["3.55.0", "3.55.0"], ["3.55.0"])
    with pytest.raises(Unavailable, match="cannot confirm the source ID of SQLite 3.56.0"):
        newest(["3.55.0-build1"], ["3.56.0", "3.55.0"])
    with pytest.raises(Unavailable, match="does not have the amalgamation's source ID"):
        newest(["3.55.0-build1"], ["3.55.0", "3.54.1"], source_id="a snapshot")


def test_failing_npm_fails_the_lookup(tmp_path, monkeypatch):
    (tmp_path / "npm").write_text("#!/bin/sh\necho no registry answers >&2\nexit 1\n")
    (tmp_path / "npm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="no registry answers"):
        sqlite_builds.newest.__wrapped__()
