# Whole clusters in one process: the program is put together at the top, in build/dqlitefs-sim.

sim_includes = include_directories('.')

sim_sources = files(
  '../rig/state_entries.c',
  '../rig/state_rig.c',
  'memdisk.c',
  'sim.c',
  'simcheck.c',
  'simformat.c',
  'simforward.c',
  'simnet.c',
  'simowner.c',
  'simpace.c',
)

# Whole replicas with applications, in build/tests/sim/dqlitefs-world. `scripts/simulate` runs it.
# Each folder adds its sources, and the functions that the linker redirects to its __wrap_NAME.
world_sources = []
world_wraps = []
foreach part : ['world', 'clients']
  if import('fs').exists(part / 'meson.build')
    subdir(part)
  endif
endforeach

world_link_args = []
foreach name : world_wraps
  world_link_args += '-Wl,--wrap=' + name
endforeach

# The applications are in clients/.
if import('fs').exists('clients/meson.build')
  executable('dqlitefs-world', world_sources,
    include_directories: include_directories('.', '..', '../../fusefs', '../../fusefs/include'),
    dependencies: [raftlog_inside, walrepl_inside, threads, posix],
    link_args: world_link_args,
    export_dynamic: true) # names in call stacks
endif

# Where the application runs, in build/tests/sim/dqlitefs-placement.
executable('dqlitefs-placement',
  files('placement/check.c', 'placement/daemon.c', 'placement/faults.c', 'placement/main.c', 'placement/run.c'),
  dependencies: [commands, fusefs_inside])
