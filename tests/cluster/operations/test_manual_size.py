"""The manual stays short where people read it. Words count as with `wc -w`."""

from harness import TOP

GUIDES = sorted(TOP.glob("docs/*.md"))


def words(pages):
    return sum(len(page.read_text().split()) for page in pages)


def test_readme_has_at_most_800_words():
    assert words([TOP / "README.md"]) <= 800


def test_at_most_16_guides_have_at_most_16000_words():
    assert 0 < len(GUIDES) <= 16
    assert words(GUIDES) <= 16_000, "move rare procedures and exact rules to docs/reference"


def test_all_pages_have_at_most_85000_words():
    assert words(GUIDES) < words(TOP.glob("docs/**/*.md")) <= 85_000
