"""Whatever the manual points to exists: pages, anchors, source files and tests."""

import re

import pytest
from harness import TOP

PAGES = [TOP / "README.md", TOP / "CONTRIBUTING.md", *sorted((TOP / "docs").rglob("*.md"))]
FOLDERS = ("commands", "fusefs", "walrepl", "raftlog", "tests", "scripts", "packaging")

each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(TOP)))


def prose(page):
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.M | re.S)


def anchors(page):
    """The anchors of a page's headings, as GitHub derives them."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def links(page):
    """(file, anchor) of each link within the repository."""
    targets = [link.partition("#") for link in re.findall(r"\]\(([^)]+)\)", prose(page)) if "://" not in link]
    return [((page.parent / path).resolve() if path else page, anchor) for path, _, anchor in targets]


def is_broken(file, anchor):
    return not file.exists() or (anchor and anchor not in anchors(file))


@each_page
def test_links_lead_to_files_and_headings(page):
    assert [f"{file}#{anchor}" for file, anchor in links(page) if is_broken(file, anchor)] == []


@each_page
def test_named_source_files_exist(page):
    paths = re.findall(rf"(?<![\w/])(?:\./)?((?:{'|'.join(FOLDERS)})/[\w@*./-]*[\w*/])", prose(page))
    assert [path for path in paths if not any(TOP.glob(path))] == []


def test_readme_links_to_every_page():
    assert set(PAGES[1:]) - {file for file, _ in links(PAGES[0])} == set()


def test_each_invariant_names_a_test_that_exists():
    sources = "".join(path.read_text() for path in (TOP / "tests").rglob("test_*.py"))
    invariants = (TOP / "docs" / "internals" / "invariants.md").read_text().split("\n### ")[1:]
    assert invariants
    for invariant in invariants:
        names = re.findall(r"`(test_\w+)`", invariant)
        assert names, invariant
        assert [name for name in names if f"def {name}(" not in sources] == []
