project('dqlitefs', 'c',
  version: run_command('sed', '-n', 's/^#define FSD_VERSION "\\(.*\\)"$/\\1/p',
    'fusefs/include/base/version.h', check: true).stdout().strip(),
  license: 'MIT',
  meson_version: '>= 1.0',
  default_options: [
    'c_std=gnu2x', # C23, by the name that meson 1.0 knows
    'warning_level=3',
    'b_ndebug=false', # asserts stay on in releases
    'b_pie=true',
    'buildtype=debugoptimized',
    'prefix=/usr', # mount(8) looks for its helpers in /sbin alone
  ])

cc = meson.get_compiler('c')
if not cc.version().version_compare(cc.get_id() == 'clang' ? '>= 22' : '>= 16')
  error('dqlitefs needs GCC 16 or clang 22, and this is @0@ @1@. Name one in CC, and remove the build directory.'.format(
    cc.get_id(), cc.version()))
endif

add_project_arguments(
  '-D_GNU_SOURCE',
  '-D_FILE_OFFSET_BITS=64',
  # Without this, GCC's {0} clears only the first member of a union. clang clears all of it.
  cc.get_supported_arguments('-fzero-init-padding-bits=unions'),
  language: 'c')

# Also for sqlite3.c, which switches all warnings off for itself.
add_project_arguments(
  cc.get_supported_arguments(
    '-Wformat=2',
    '-Wmissing-prototypes',
    '-Wpointer-arith',
    '-Wshadow',
    '-Wstrict-prototypes',
    '-Wundef',
    '-Wvla',
    '-Wwrite-strings',
    '-Wno-unused-parameter', # callbacks take what their caller gives
  ),
  language: 'c')

# clang checks the lock annotations of raftlog/include/guarded.h in the four libraries.
lock_check = []
if cc.get_id() == 'clang'
  lock_check = ['-Werror=thread-safety', '-Wno-thread-safety-attributes', # pthread_mutex_t has none
    '-include', meson.current_source_dir() / 'raftlog/include/guarded.h']
  # Only clang reports ordinary C with these.
  add_project_arguments('-Wno-format-nonliteral', '-Wno-missing-field-initializers', '-Wno-missing-format-attribute',
    '-Wno-string-concatenation', language: 'c')
endif

# For all that goes into the program.
hardening = run_command(find_program('python3'), '-B', files('scripts/third_party/hardening.py'),
  host_machine.cpu_family(),
  get_option('optimization') == 'plain' ? [] : '-O' + get_option('optimization'),
  get_option('b_sanitize') == 'none' ? [] : '-fsanitize=' + get_option('b_sanitize'),
  get_option('c_args'),
  check: true).stdout().split()

threads = dependency('threads')
dl = cc.find_library('dl', required: false)
portable = get_option('portable')
liburing = dependency('liburing', version: '>= 2.3', static: portable)
liblz4 = dependency('liblz4', static: portable)
libxxhash = dependency('libxxhash', static: portable)
libraft = dependency('raft', version: '>= 0.22') # the distribution's, or the static one of scripts/setup
if meson.can_run_host_binaries()
  libraft_check = cc.run(files('scripts/third_party/libraft_check.c')[0], dependencies: libraft,
    name: 'libraft hands back the entries of an event')
  if not libraft_check.compiled() or libraft_check.returncode() != 0
    error('this libraft copies the entries of an update, as its main branch does: install release 0.22.1')
  endif
endif
jansson = dependency('jansson', static: portable)
libyaml = dependency('yaml-0.1', static: portable)
libarchive = dependency('libarchive', version: '>= 3.6')
microhttpd = dependency('libmicrohttpd', version: '>= 0.9.71')
openssl = dependency('openssl', version: '>= 3')
cmocka = dependency('cmocka', required: get_option('tests'))

# The distribution's, or the static library that scripts/setup made and -Dpkg_config_path names.
libfuse = dependency('fuse3', version: '>= 3.10')
if cc.has_member('struct fuse_file_info', 'kill_suidgid', dependencies: libfuse,
    args: '-D_FILE_OFFSET_BITS=64', prefix: '#define FUSE_USE_VERSION 318\n#include <fuse_lowlevel.h>')
  libfuse = declare_dependency(dependencies: dependency('fuse3', static: portable), # for its liburing
    compile_args: '-DFSD_LIBFUSE_HAS_KILL_SUIDGID')
endif

# SQLite with our patches, in third-party/sqlite of the build directory. A change of one of these
# files configures the build again, and so applies the patches again.
foreach input : [
  'scripts/third_party/pins.py',
  'walrepl/sqlite/0001-append-a-committed-transaction-to-the-wal.patch',
  'walrepl/sqlite/0002-restart-the-wal-beside-no-checkpoint.patch',
]
  import('fs').read(input)
endforeach
prepared = run_command(find_program('python3'), '-B', files('scripts/third_party/prepare_sqlite.py'),
  meson.current_build_dir(),
  '--source=' + get_option('sqlite_source'),
  get_option('wrap_mode') == 'nodownload' ? ['--offline'] : [],
  check: false)
if prepared.returncode() != 0
  error('SQLite could not be prepared. -Dsqlite_source=PATH names its source.\n' + prepared.stderr())
elif prepared.stderr() != ''
  message(prepared.stderr().strip())
endif
sqlite_source = files(meson.current_build_dir() / 'third-party/sqlite/sqlite3.c')
sqlite_include = include_directories('third-party/sqlite', is_system: true)

# Each folder is a library with a dependency named after it that publishes its headers to the
# folders above: commands -> fusefs -> walrepl -> raftlog.
subdir('raftlog')
subdir('walrepl')
subdir('fusefs')
subdir('commands')

import('fs').read('fusefs/include/base/version.h') # a new version configures the build again
commit = custom_target('commit_id.h', input: 'scripts/commit', output: 'commit_id.h', depfile: 'commit_id.d',
  command: ['sh', '@INPUT@', '@OUTPUT@', '@DEPFILE@'])

program = executable('dqlitefs', 'commands/main.c', commit,
  c_args: hardening,
  dependencies: commands,
  link_args: ['-Wl,-z,relro', '-Wl,-z,now', '-Wl,--build-id'],
  install: true,
  install_dir: get_option('sbindir'))

# For mount(8) and /etc/fstab, and for systemd.
foreach helper : ['mount.dqlitefs', 'mount.fuse.dqlitefs']
  install_symlink(helper, pointing_to: 'dqlitefs', install_dir: get_option('sbindir'))
endforeach
foreach unit : ['dqlitefs@.service', 'dqlitefs-address@.service', 'dqlitefs-archive@.service', 'dqlitefs-drill@.service',
                'dqlitefs-notify@.service', 'dqlitefs-run@.service', 'dqlitefs-clients.service']
  configure_file(input: 'packaging' / unit, output: unit,
    configuration: {'sbindir': get_option('prefix') / get_option('sbindir')},
    install: true,
    install_dir: 'lib/systemd/system')
endforeach
install_data('packaging/dqlitefs-drill@.timer', install_dir: 'lib/systemd/system')
install_data('packaging/dqlitefs-generator', install_dir: 'lib/systemd/system-generators')

custom_target('dqlitefs.8',
  input: [command_table_inputs, 'packaging/dqlitefs.8.in'],
  output: 'dqlitefs.8',
  command: [from_command_table, 'manual', '@OUTPUT@', meson.project_version()],
  install: true,
  install_dir: get_option('mandir') / 'man8')
custom_target('dqlitefs.bash',
  input: [command_table_inputs, 'packaging/dqlitefs.bash.in'],
  output: 'dqlitefs.bash',
  command: [from_command_table, 'bash', '@OUTPUT@'],
  install: true,
  install_dir: get_option('datadir') / 'bash-completion/completions')

install_data('packaging/prometheus-alerts.yml', 'packaging/grafana-dashboard.json', 'packaging/haproxy.cfg',
  install_dir: get_option('datadir') / 'dqlitefs')

# Messages name pages of the manual as docs/PAGE.md.
install_subdir('docs', install_dir: get_option('datadir') / 'doc/dqlitefs')
install_data('README.md', 'CHANGELOG.md', 'SECURITY.md', 'CONTRIBUTING.md', 'LICENSE',
  install_dir: get_option('datadir') / 'doc/dqlitefs')

if cmocka.found()
  subdir('tests')

  executable('dqlitefs-sim', sim_sources,
    include_directories: sim_includes,
    dependencies: [raftlog_inside, walrepl_inside, threads])
endif
