"""The routes to a pinned source, with a small stand-in for the source."""

import shutil

import pytest
from fetch import fetch
from pins import SQLITE, Failure, digest

GOOD = {"VERSION": b"3.53.4\n", "src/main.c": b"int good;\n"}
ALTERED = GOOD | {"src/main.c": b"int altered;\n"}
PIN = SQLITE._replace(sha256=digest(GOOD))
needs_apt = pytest.mark.skipif(not shutil.which("apt-get"), reason="other versions come through apt")


@pytest.fixture
def get(sources, tmp_path):
    """Returns the source that was used. `refuse` lists the versions on which the patches fail."""

    def get(refuse=(), **options):
        used = []

        def use(source):
            if source.version in refuse:
                raise Failure("the patches do not apply")
            used.append(source)

        fetch(PIN, tmp_path / "log", use, **options)
        [source] = used
        return source

    return get


@pytest.mark.parametrize(
    "places, asked",
    [
        (["cache", "debian", "upstream"], []),
        (["debian", "upstream"], ["debian"]),
        (["upstream"], ["debian", "upstream"]),
    ],
)
def test_order_is_cache_debian_upstream_and_a_download_is_cached(sources, get, places, asked):
    for place in places:
        sources.put(place, PIN, GOOD)
    assert get() == (PIN.version, GOOD, True)
    assert sources.asked() == asked
    assert get() == (PIN.version, GOOD, True)
    assert sources.asked() == []


def test_files_that_the_hash_does_not_cover_are_left_out(sources, get):
    sources.put("debian", PIN, GOOD | {"GNUmakefile": b"all:\n", "src/../../outside": b""})
    assert get().content == GOOD


@pytest.mark.parametrize("wrong", [ALTERED, GOOD | {"src/added.c": b""}, {"VERSION": GOOD["VERSION"]}])
def test_wrong_hash_is_refused_and_the_next_route_is_taken(sources, get, capsys, wrong):
    sources.put("cache", PIN, wrong)
    sources.put("debian", PIN, wrong)
    sources.put("upstream", PIN, GOOD)
    assert get().content == GOOD
    refusal = f"refused: its content has the SHA-256 {digest(wrong)}, and the pin is {PIN.sha256}"
    assert capsys.readouterr().err.count(refusal) == 2


def test_truncated_archive_and_error_page_are_passed_over(sources, get, capsys):
    sources.put("cache", PIN, b"<html>Please log in</html>")
    file = sources.put("debian", PIN, GOOD)
    file.write_bytes(file.read_bytes()[:-70])
    sources.put("upstream", PIN, GOOD)
    assert get().content == GOOD
    assert capsys.readouterr().err.count("not a readable tar or zip archive") == 2


@needs_apt
def test_wrong_hash_everywhere_fails_even_if_debian_signed_it(sources, get, capsys):
    sources.publish("testing", PIN, PIN.version, ALTERED)
    sources.put("upstream", PIN, ALTERED)
    with pytest.raises(Failure, match=f"no usable source of SQLite: download {PIN.upstream_url} into {sources.cache}"):
        get()
    assert capsys.readouterr().err.count("refused: its content has the SHA-256") == 3
    assert not sources.cache.exists()


def test_cache_that_cannot_be_written_stops_nothing(sources, get, capsys):
    sources.cache.touch()
    sources.put("debian", PIN, GOOD)
    assert get().content == GOOD
    assert "is not kept in" in capsys.readouterr().err


def test_offline_asks_no_server(sources, get):
    sources.put("debian", PIN, GOOD)
    with pytest.raises(Failure, match="no usable source"):
        get(offline=True)
    assert sources.asked() == []


@needs_apt
def test_another_version_is_the_last_resort_and_is_announced(sources, get, capsys):
    sources.publish("testing", PIN, "3.54.0", ALTERED)
    assert get() == ("3.54.0", ALTERED, False)
    assert sources.asked() == ["debian", "upstream", "index"]
    assert "the pinned SQLite 3.53.4 is not available: trying 3.54.0" in capsys.readouterr().err
    sources.put("upstream", PIN, GOOD)
    assert get().pinned


@needs_apt
def test_version_on_which_the_patches_fail_gives_way_to_the_next(sources, get, capsys):
    sources.publish("testing", PIN, "3.54.0", ALTERED)
    sources.publish("unstable", PIN, "3.55.0", ALTERED)
    assert get(refuse=["3.54.0"]).version == "3.55.0"
    assert "SQLite 3.54.0 cannot be used: the patches do not apply" in capsys.readouterr().err


@needs_apt
def test_another_version_that_is_too_old_or_differs_from_the_signed_index_is_refused(sources, get, capsys):
    sources.publish("testing", PIN, "3.46.1", GOOD)
    sources.publish("unstable", PIN, "3.55.0", GOOD)
    sources.put("debian", PIN._replace(version="3.55.0"), ALTERED)
    with pytest.raises(Failure, match="no usable source"):
        get()
    said = capsys.readouterr().err
    assert "3.46.1 is older than 3.51.3" in said and "downloading sqlite3 failed" in said


@needs_apt
def test_another_version_with_an_unknown_signature_is_refused(sources, get, monkeypatch, tmp_path):
    sources.publish("testing", PIN, "3.54.0", ALTERED)
    (tmp_path / "empty.gpg").touch()
    monkeypatch.setenv("DQLITEFS_KEYRING", str(tmp_path / "empty.gpg"))
    with pytest.raises(Failure, match="no usable source"):
        get()
    assert "is not signed" in (tmp_path / "log").read_text()
