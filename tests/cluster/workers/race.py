"""Makes two calls at the same moment in two directories that show the same files, many times over.

    race.py ROUNDS LEFT RIGHT SETUP FIRST SECOND

Each round runs SETUP in a new directory below LEFT, and then FIRST there and SECOND below RIGHT. These are Python, with
`os` and the helpers below. `at` is a descriptor of the subdirectory `d`, if SETUP has made one. The program prints a
line of JSON for each round: the result of both calls, and the tree that each side then shows. With ROUNDS 0 it makes
the calls one after the other instead, in both orders.
"""

import errno
import json
import multiprocessing
import os
import random
import sys
import time


def put(path, text):
    with open(path, "w") as file:
        file.write(text)


def tree(top):
    found = {}
    for directory, dirs, files in os.walk(top):
        for name in dirs + files:
            path = os.path.join(directory, name)
            if os.path.islink(path):
                content = "-> " + os.readlink(path)
            elif name in dirs:
                content = "directory"
            else:
                with open(path) as file:
                    content = file.read()
            attributes = {key: os.getxattr(path, key).decode() for key in os.listxattr(path, follow_symlinks=False)}
            found[os.path.relpath(path, top)] = [content, oct(os.lstat(path).st_mode), attributes]
    return found


def call(code, at):
    try:
        exec(code, {"os": os, "put": put, "at": at})
        return "ok"
    except OSError as error:
        return errno.errorcode[error.errno]


def side(top, code, rounds, barrier, pipe, is_first):
    for number in range(rounds or 2):
        barrier.wait()
        os.chdir(f"{top}/{number}")
        at = os.open("d", os.O_RDONLY) if os.path.isdir("d") else None
        barrier.wait()
        if rounds:
            time.sleep(random.Random(2 * number + is_first).random() * 0.001)
        for turn in range(2):
            if turn == (0 if rounds else (number + is_first) % 2):
                result = call(code, at)
            barrier.wait()
        pipe.send([result, tree(".")])
        if at is not None:
            os.close(at)


def main(rounds, left, right, setup, first, second):
    barrier = multiprocessing.Barrier(3, timeout=60)
    pipes = [multiprocessing.Pipe() for _ in range(2)]
    for top, code, pipe in zip((left, right), (first, second), pipes):
        arguments = (top, code, rounds, barrier, pipe[1], pipe is pipes[0])
        multiprocessing.Process(target=side, args=arguments, daemon=True).start()
        pipe[1].close()
    for number in range(rounds or 2):
        os.makedirs(f"{left}/{number}")
        os.chdir(f"{left}/{number}")
        assert call(setup, None) == "ok"
        for _ in range(4):
            barrier.wait()
        print(json.dumps([pipe[0].recv() for pipe in pipes], sort_keys=True))


if __name__ == "__main__":
    main(int(sys.argv[1]), *sys.argv[2:])
