"""The program behind scripts/demo, the README's first command."""

import re

from harness import PYTHON, TOP, run


def test_demo_loses_no_row():
    result = run([PYTHON, "-B", TOP / "scripts/demo.py", "--seconds", "10", "--seed", "1"], 300)
    assert result.code == 0, result
    assert re.search(r"^[1-9]\d* rows acknowledged, 0 missing$", result.out, re.M), result
