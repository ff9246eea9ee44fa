# One libFuzzer program for each fuzz_*.c, in the sanitized build (scripts/instrument). A fuzz_*.c that is
# missing here fails scripts/test.

fuzz_dependencies = [commands, fusefs_inside, walrepl_inside, raftlog_inside]

fuzz_support = static_library('fuzz', 'frames.c', 'fuzz.c', 'samples.c',
  dependencies: fuzz_dependencies,
  build_by_default: false)

# Other build directories only know the programs, so that scripts/lint finds their flags.
has_counters = false
foreach flag : get_option('c_args')
  has_counters = has_counters or flag.startswith('-fsanitize-coverage=')
endforeach

any_checksum = declare_dependency(
  sources: files('any_checksum.c'),
  link_args: '-Wl,--wrap=XXH3_64bits,--wrap=XXH3_64bits_digest')

repeatable_disk = declare_dependency(
  sources: files('../sim/memdisk.c'),
  link_args: '-Wl,--wrap=getrandom')

node = declare_dependency(sources: files('node.c'), link_args: '-Wl,--wrap=main')

replica = declare_dependency(
  sources: [files('scratch.c', '../rig/replica_rig.c')],
  link_args: raftlog_is_rig + ['-Wl,--wrap=fsync,--wrap=fdatasync,--wrap=syncfs'],
  dependencies: cmocka)

leader = declare_dependency(link_args: '-Wl,--wrap=rlog_dial,--wrap=rlog_install,--wrap=nanosleep')

fuzzers = {
  'archive': [],
  'backup': [],
  'backup_names': [],
  'capture': [],
  'config': [],
  'control': [node],
  'entry': [],
  'feed': [any_checksum],
  'handshake': [],
  'http': [node],
  'journal': [],
  'listing': [],
  'log': [any_checksum, repeatable_disk],
  'manifest': [],
  'message': [any_checksum],
  'node_files': [declare_dependency(link_args: '-Wl,--wrap=fsync,--wrap=opendir')],
  'page_server': [node],
  'pax': [],
  'replica_files': [any_checksum, replica],
  'text': [],
  'time': [],
  'transfer': [any_checksum, replica, leader],
}

foreach name, more : fuzzers
  executable('fuzz_' + name, 'fuzz_' + name + '.c',
    link_with: fuzz_support,
    link_args: '-fsanitize=fuzzer',
    dependencies: fuzz_dependencies + more,
    build_by_default: has_counters)
endforeach
