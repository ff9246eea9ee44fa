"""A Django site under load: three Gunicorn servers behind HAProxy, and six authors."""

import time
from concurrent.futures import ThreadPoolExecutor

from django_site import Author, DjangoSite
from sites import Instance, serve


def requests_per_second(authors, seconds):
    """Each author posts a note with an upload, opens its page and downloads the upload, without a pause."""

    def work(author):
        requests = 0
        while time.monotonic() < begun + seconds:
            author.step += 1
            _, check = author.post()
            check()
            requests += 3
        return requests

    begun = time.monotonic()
    with ThreadPoolExecutor(len(authors)) as pool:
        return sum(pool.map(work, authors)) / (time.monotonic() - begun)


def start_sites(stage, folders):
    """{place: its authors}, from {place: the folders of its three servers}. The sites are warmed up."""
    DjangoSite.fetch()
    site, authors = DjangoSite(stage.workspace), {}
    for i, (place, tops) in enumerate(folders.items()):
        instances = [Instance(site, f"web{i}{j}", top) for j, top in enumerate(tops)]
        site.install(instances[0])
        port = serve(stage.workspace, f"haproxy{i}", instances).port
        authors[place] = [Author(f"author{j}", port) for j in range(6)]
        requests_per_second(authors[place], stage.scaled(0.1, 0.5))
    return authors
