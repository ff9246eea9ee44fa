"""What each tool does, as shell commands. All of them succeed on a local disk.

They run in an empty directory, with these variables:

    IN, OLD  local directories with the input, and with an older input of the same name and kind
    N        the input's name; BRANCH is as much of it as git accepts
    PEER     the working directory on another node that can write, if there is one
    OUT      a local directory that is compared too; TMP is one that is not
    CHUNK    a size in bytes
"""

FILL = 'cp -a "$IN" a'
FILL_OLD = 'cp -a "$OLD" a'
DD = 'dd status=none if="$f" bs="$CHUNK"'
LINKED = ['cp -a "$IN" "$TMP/a"', 'cp -al "$TMP/a" "$TMP/b"', 'ln -s "a/$N" "$TMP/link"']
COMMIT = ["git init -q a", 'git -C a --work-tree="$IN" add .', "git -C a commit -qm first"]


def each(command, directory='"$IN"'):
    """Runs the command for each file of the directory, with its path in $f and its name in $n."""
    return f'for f in {directory}/*; do n=${{f##*/}}; {command} || exit; done'


def rsync(options):
    """Into a new directory, over older files, and out of the mount."""
    pairs = ['"$OLD/" a', '"$IN/" a', '"$PEER/a" "$OUT"']
    return [f"rsync {options} {pair}" for pair in pairs]


TOOLS = {
    "cp": ['cp -r "$IN" a', "cp -r a b", 'cp -r "$PEER/b" "$OUT"'],
    "cp-archive": [FILL, 'cp -a "$PEER/a" "$PEER/b"', 'cp -a b "$OUT"'],
    "cp-over": ['cp "$OLD"/* "$PEER"', 'cp "$IN"/* .'],
    "cp-reversed": ['cp "$OLD"/* "$PEER"', r'printf "%s\0" "$IN"/* | sort -rz | xargs -0 -n1 cp -t .'],
    "cp-sparse": ['cp --sparse=always "$IN"/* .'],
    "cp-links": [*LINKED, 'cp -a "$TMP" all', "cp -al all/a c", "rm -r all/a"],
    "mv": ['cp -a "$IN" "$TMP/a"', 'mv "$TMP/a" a', "mv a b", "mkdir c", "mv b/* c"],
    "mv-over": [FILL_OLD, each('cp "$f" part && mv part "a/$n"')],
    "mv-out": [FILL, "cp -a a b", 'mv a "$OUT"', 'mv "$PEER/b" "$OUT"'],
    "mv-directory": ['mkdir "$N"', 'cp "$IN"/* "$N"', 'mv "$N" a', "mkdir b", 'mv a "b/$N"', 'ln -s b "$N"'],
    "rm": [FILL, "cp -a a b", "cp -a a c", "rm -r a", 'rm -r "$PEER/b"', "rm c/*", FILL_OLD],
    "tar": ['tar -C "$IN" -cf in.tar .', "mkdir a", "tar -C a -xf in.tar", 'tar -cf "$TMP/t" a']
    + ['tar -C "$OUT" -xf "$TMP/t"'],
    "tar-over": [FILL_OLD, 'tar -C "$IN" --sort=name -c . | tar -C a -x'],
    "tar-links": [*LINKED, 'tar -C "$TMP" --sort=name -c . | tar -x', 'tar -C "$PEER" -cf "$TMP/t" .']
    + ['tar -C "$OUT" -xf "$TMP/t"'],
    "rsync": rsync("-a --delete"),
    "rsync-delta": rsync("-rc --no-whole-file"),
    "rsync-inplace": rsync("-a --inplace"),
    "rsync-inplace-delta": rsync("-a --inplace --no-whole-file"),
    "rsync-sparse": rsync("-a --sparse --partial"),
    "rsync-delayed": rsync("-a --delay-updates"),
    "rsync-backup": rsync("-a --backup --backup-dir=before"),
    "rsync-append": [each('head -c "$CHUNK" "$f" > "$n"'), 'rsync -r --append-verify "$IN/" .'],
    "rsync-links": ['rsync -a "$IN/" a', 'rsync -a --link-dest=../a "$IN/" b', 'rsync -aH "$PEER/" "$OUT"'],
    "unzip": ['zip -qj "$TMP/old" "$OLD"/*', 'zip -qj "$TMP/in" "$IN"/*', 'unzip -q "$TMP/old"', 'unzip -qo "$TMP/in"'],
    # git's index holds inode numbers, and the configuration of a clone holds an absolute path.
    "git-checkout": [*COMMIT, "git -C a reset -q --hard", 'git -C a checkout -qb "$BRANCH"', "rm a/.git/index"],
    "git-push": [*COMMIT, "git init -q --bare b", 'git -C a push -q ../b "HEAD:refs/heads/$BRANCH"', "rm -r a"]
    + ['git -C "$PEER/b" fsck'],
    "git-clone": [*COMMIT, "git -C a gc -q", "git clone -q a b", "rm a/.git/index b/.git/index b/.git/config"],
    "install": ['install -D -t a/b "$OLD"/*', 'install -p -m 600 -o 1 -g 2 "$IN"/* a/b'],
    "split": [each('split -b "$CHUNK" "$f" part. && touch part.zz && cat part.* > "$n" && rm part.*')],
    "split-append": [each('touch "$n" && n=$n split -b "$CHUNK" --filter=\'cat >> "$n"\' "$f"')],
    "dd": [each(f'{DD} of="$n" conv=fsync'), each(f'{DD} of="$OUT/$n"', '"$PEER"')],
    "dd-sync": [each(f'{DD} of="$n" oflag=sync conv=excl')],
    "dd-head-last": [each(f'{DD} of="$n" skip=1 seek=1 && {DD} of="$n" count=1 conv=notrunc')],
    **{
        f"python-{way}": [f'"$PYTHON" -BS "$HERE/file_functions.py" {way}']
        for way in ("shutil", "download", "mmap", "unnamed", "exchange")
    },
    **{f"node-{way}": [f'node "$HERE/file_functions.js" {way}'] for way in ("copy", "stream", "publish")},
}
