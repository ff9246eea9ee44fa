"""Which flags scripts/third_party/hardening.py gives a build. tests/places/hosts/test_package.py checks the program."""

import hardening
import pytest
import steps

FORTIFY = "-D_FORTIFY_SOURCE=3"


@pytest.mark.parametrize("given", ["-O3", "-Os", "-O0 -g -O2", "-O1 -fsanitize-coverage=pc-table"])
def test_optimized_build_is_fortified(given):
    assert hardening.flags("x86_64", given.split())[-2:] == ["-U_FORTIFY_SOURCE", FORTIFY]


@pytest.mark.parametrize(
    "given",
    ["", "-O2 -O0", "-O1 -fsanitize=thread", "-O2 -D_FORTIFY_SOURCE=2", "-O2 -Wp,-D_FORTIFY_SOURCE=3"],
)
def test_build_that_cannot_be_fortified_or_has_its_own_level_gets_the_other_flags(given):
    assert hardening.flags("x86_64", given.split()) == hardening.flags("x86_64", ["-O2"])[:-2]


@pytest.mark.parametrize("processor", ["x86_64", "aarch64"])
def test_library_of_a_cross_build_gets_the_flags_of_its_processor(tmp_path, monkeypatch, processor):
    for name in "CFLAGS", "CPPFLAGS":
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "cross.ini").write_text(f"[host_machine]\ncpu_family = '{processor}'\n")
    flags = steps.hardening_of(tmp_path / "prefix").split()
    assert FORTIFY in flags and ("-fcf-protection=full" in flags) == (processor == "x86_64")
