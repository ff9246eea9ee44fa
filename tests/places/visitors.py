"""A steady load of writing requests from the client of lan.py, and what became of them."""

import itertools
import threading
import time

import fossil_site
from booted import PATIENCE
from harness import until

MOST_AT_ONCE = 32


class Visitors:
    """Begins a request every `interval` seconds, even if earlier ones have not ended. `hosts` take turns."""

    numbers = itertools.count()

    def __init__(self, segment, hosts, interval):
        self.segment, self.hosts, self.interval = segment, hosts, interval
        self.acknowledged = []  # (page, host, when the request began, when it was answered)
        self.ended = threading.Event()

    def __enter__(self):
        self.requests = []
        self.sender = threading.Thread(target=self.send)
        self.sender.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.sender.join()
        for request in self.requests:
            request.result()

    def send(self):
        hosts = itertools.cycle(self.hosts)
        with self.segment.threads(MOST_AT_ONCE) as threads:
            while not self.ended.wait(self.interval):
                self.requests = [request for request in self.requests if not request.done() or request.exception()]
                if len(self.requests) < MOST_AT_ONCE:
                    self.requests.append(threads.submit(self.visit, next(hosts), f"page-{next(self.numbers)}"))

    def visit(self, host, page):
        began = time.monotonic()
        if fossil_site.store(host, page):
            self.acknowledged.append((page, host, began, time.monotonic()))

    def first_answer_after(self, moment):
        """Waits until each host has acknowledged a request that began after `moment`. Times are time.monotonic()."""

        def first_answer():
            served = [(host, answered) for _, host, began, answered in self.acknowledged[:] if began > moment]
            return {host for host, _ in served} == set(self.hosts) and min(answered for _, answered in served)

        return until(f"a request is served at each of {self.hosts}", first_answer, PATIENCE)

    def longest_silence(self, event):
        """Calls event(), and returns the longest time between two answers from before until after it, in seconds."""
        began = self.first_answer_after(time.monotonic())
        event()
        self.first_answer_after(time.monotonic())
        times = sorted(answered for *_, answered in self.acknowledged[:] if answered >= began)
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def lost(self):
        """The pages that the site lacks, though it had them at first or has acknowledged them."""
        expected = fossil_site.FIRST_PAGES | {page for page, *_ in self.acknowledged[:]}
        listed = until("the site answers", lambda: self.segment.call(fossil_site.pages, self.hosts[0]), PATIENCE)
        return expected - listed
