subdir('posix')
subdir('unit')
subdir('fuzz')
subdir('sim')
subdir('lossy')

shared_module('delays', 'rig/delays.c', name_prefix: '', dependencies: [threads, dl])
