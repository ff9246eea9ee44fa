"""Reads from a packaged program's machine code how each of its parts was hardened.

Debian's static libraries are hardened anyway, so the program's imports prove nothing about its other parts. The
packaged program has no symbols. The build that it was stripped from says where the functions of each part lie.
"""

import bisect
import collections
import re
from pathlib import Path

from debian import output

OURS = ["raftlog/libraftlog.a", "walrepl/libwalrepl.a", "walrepl/libsqlite3.a"]
OURS += ["fusefs/libfusefs.a", "commands/libcommands.a"]
THIRD_PARTY = ["third-party/prefix/lib/libraft.a", "third-party/prefix/lib/libfuse3.a"]

Function = collections.namedtuple("Function", "address size name is_global")


def functions(file: Path, tools: str) -> list[Function]:
    lines = re.findall(r"^(\w+) (\w+) ([tT]) (\S+)$", output(f"{tools}nm", "--print-size", file), re.M)
    return [Function(int(address, 16), int(size, 16), name, kind == "T") for address, size, kind, name in lines]


def code_of_parts(program: Path, build: Path, tools: str) -> dict[str, dict[Function, str]]:
    """The instructions of each function, by library. A name that the program has twice is left out."""
    ids = {output("readelf", "--hex-dump=.note.gnu.build-id", file) for file in (program, build / "dqlitefs")}
    assert len(ids) == 1 and "GNU" in min(ids), f"{program} is not made of {build}"
    text = output(f"{tools}objdump", "--disassemble", "--section=.text", "--no-show-raw-insn", program)
    addresses, instructions = zip(*((int(at, 16), rest) for at, rest in re.findall(r"^ *(\w+):\t(.*)", text, re.M)))

    def code(function: Function) -> str:
        first, end = (bisect.bisect_left(addresses, function.address + offset) for offset in (0, function.size))
        return "\n".join(instructions[first:end])

    linked = functions(build / "dqlitefs", tools)
    counts = collections.Counter(function.name for function in linked)
    uses_system_libfuse = (build / "third-party/system-libfuse").exists()
    parts = {}
    for library in OURS + THIRD_PARTY[: 1 if uses_system_libfuse else 2]:
        own = {(function.name, function.size) for function in functions(build / library, tools)}
        parts[Path(library).stem] = {f: code(f) for f in linked if (f.name, f.size) in own and counts[f.name] == 1}
    return parts


def largest_stack_step(code: str) -> int:
    """In bytes. With stack clash protection, a frame is made and touched in steps of at most the guard's size."""
    on_amd64 = [int(size, 16) for size in re.findall(r"sub +\$0x(\w{1,8}),%rsp", code)]
    on_arm64 = [int(pages, 16) << 12 for pages in re.findall(r"sub\tsp, sp, #0x(\w+), lsl #12", code)]
    return max(on_amd64 + on_arm64, default=0)


def lacks(program: Path, build: Path) -> list[str]:
    """What the program and its parts lack. `build` is the directory in which it was compiled."""
    headers = output("readelf", "--wide", "--file-header", "--segments", "--dynamic", program)
    is_amd64 = "X86-64" in headers
    has = {
        "position-independent code": re.search(r"FLAGS_1.* PIE", headers),
        "read-only relocations": "GNU_RELRO" in headers and re.search(r"FLAGS_1.* NOW", headers),
        "a stack that cannot be executed": re.search(r"GNU_STACK.* RW ", headers),
    }
    tools, guard_bytes = ("x86_64-linux-gnu-", 4096) if is_amd64 else ("aarch64-linux-gnu-", 65536)
    for part, bodies in code_of_parts(program, build, tools).items():
        code = "\n".join(bodies.values())
        has[f"{part}: stack protector"] = "<__stack_chk_fail@" in code
        has[f"{part}: FORTIFY"] = re.search(r"<__\w+_chk@", code)
        has[f"{part}: stack clash protection"] = largest_stack_step(code) <= guard_bytes
        if is_amd64:
            entries = [body for function, body in bodies.items() if function.is_global]
            has[f"{part}: branch targets"] = all(body.startswith("endbr64") for body in entries)
    return [what for what, is_there in has.items() if not is_there]
