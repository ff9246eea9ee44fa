"""scripts/lint, copied into a small tree without git history, as an unpacked archive is."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
FAULTY = {
    "src/format.c": ("clang-format", "int  answer;\n"),
    "src/null.c": ("clang-tidy", "int first(void)\n{\n\tint *none = 0;\n\treturn *none;\n}\n"),
    "tests/unused.py": ("flake8", "import os\n"),
    "scripts/untyped.py": ("mypy", "def same(value):\n    return value\n"),
    "scripts/unquoted": ("shellcheck", "#!/bin/sh\nls $1\n"),
}


@pytest.fixture
def tree(tmp_path):
    for folder in ("scripts", "src", "tests", "build"):
        (tmp_path / folder).mkdir()
    for file in ("scripts/lint", ".clang-format", ".clang-tidy", ".flake8", ".mypy.ini"):
        shutil.copy(TOP / file, tmp_path / file)
    entry = {"directory": str(tmp_path / "build"), "file": "../src/null.c", "command": "cc -std=gnu2x"}
    (tmp_path / "build/compile_commands.json").write_text(json.dumps([entry]))
    (tmp_path / "tests/lint.exempt").write_text("scripts/lint\ntests/old.py\n")
    for file in ("tests/old.py", "build/generated.py"):
        (tmp_path / file).write_text("import os\n")
    return tmp_path


def lint(tree, *files, **options):
    result = subprocess.run([tree / "scripts/lint", *files], cwd=tree, stdout=subprocess.PIPE, text=True, **options)
    return result.returncode, result.stdout.splitlines()


def test_each_linter_reports_new_files_only(tree):
    for file, (_, text) in FAULTY.items():
        (tree / file).write_text(text)
    shutil.copy(tree / "scripts/untyped.py", tree / "tests")  # tests need no annotations
    status, lines = lint(tree)
    failures = {line for line in lines if line.startswith("FAIL ")}
    assert failures == {f"FAIL {linter} {file}" for file, (linter, _) in FAULTY.items()}
    assert (status, lines[-1]) == (1, "4 passed, 5 failed")


def test_full_analysis_takes_the_changed_files_or_else_the_latest(tree):
    def analyzed(*base):
        return {line.rpartition("/")[2] for line in lint(tree, "--changed", *base)[1] if line.startswith("FAIL ")}

    assert lint(tree, "--changed")[1][-1] == "0 passed, 0 failed, 1 skipped"
    (tree / "scripts/lint").write_text((TOP / "scripts/lint").read_text().replace("LATEST = 60", "LATEST = 2"))
    for name in "abc":
        commit = "git init -q && git add src && git -c user.name=t -c user.email=t commit -q --allow-empty -m t"
        subprocess.run(commit, shell=True, cwd=tree, check=True)
        (tree / f"src/{name}.c").write_text(FAULTY["src/null.c"][1])
    assert (analyzed("HEAD"), analyzed("HEAD~2"), analyzed()) == ({"c.c"}, {"a.c", "b.c", "c.c"}, {"b.c", "c.c"})
    assert lint(tree, "--changed", "no-such-commit")[0] == 2


def test_missing_linter_is_a_failure(tree):
    status, lines = lint(tree, "tests/old.py", env={"PATH": str(tree)})
    assert status == 1
    assert "flake8 is not installed: run scripts/setup --for-lint" in lines
