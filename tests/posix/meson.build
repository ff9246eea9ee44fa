# A model of POSIX, its checker, and the programs that it judges. The simulator links them too.

posix = declare_dependency(
  link_with: static_library('posix', 'checker.c', 'history.c', 'model.c', 'round.c',
    include_directories: '..',
    dependencies: libxxhash),
  include_directories: '..',
  dependencies: libxxhash)

executable('dqlitefs-posix', 'linux.c', 'main.c', dependencies: posix)
