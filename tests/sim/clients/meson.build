# The applications of the simulated world, their kernel, and the checker of their history.

world_sources += files(
  'bystanders.c',
  'cache.c',
  'compare.c',
  'contents.c',
  'databases.c',
  'history.c',
  'host.c',
  'imports.c',
  'invariants.c',
  'ledger.c',
  'locals.c',
  'locks.c',
  'mount.c',
  'plants.c',
  'process.c',
  'publish.c',
  'requests.c',
  'sql.c',
  'sqlite_os.c',
  'syscalls.c',
  'trees.c',
  'workloads.c',
)

world_wraps += [
  'wrep_commit_end',
  'wrep_db_new',
  'wrep_exclusive_released',
  'wrep_file_sync',
  'wrep_lost_add',
  'wrep_propose',
  'wrep_shm_spoil',
  'wrep_users_lose',
  'wrep_version_clear',
]
