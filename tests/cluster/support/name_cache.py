"""Tells whether the kernel answers a lookup from its cache."""

import resource

from harness import until

TIMES = 20


def requests_once(action):
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
    action()
    return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw - before


def requests(action):
    """The fewest of several tries: the kernel asks for a directory's attributes now and then."""
    return sorted(requests_once(action) for _ in range(TIMES))[TIMES // 4]


def wait_cached(action, most=0):
    def check():
        assert requests(action) <= most
        return True

    until("the kernel keeps it", check)
