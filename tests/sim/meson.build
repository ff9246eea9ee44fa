# Whole clusters in one process: the program is put together at the top, in build/dqlitefs-sim.

sim_includes = include_directories('.')

sim_sources = files(
  '../rig/state_entries.c',
  '../rig/state_rig.c',
  'memdisk.c',
  'sim.c',
  'simcheck.c',
  'simformat.c',
  'simnet.c',
  'simowner.c',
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
