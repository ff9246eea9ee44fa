"""Debian packages in two versions for the application of small_app.py."""

BUILD = r"""build() {
    mkdir -p /srv/$1/DEBIAN /srv/$1$2
    for v in 1 2; do
        printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: none\n' $1 $v \
            >/srv/$1/DEBIAN/control
        dpkg-deb --build /srv/$1 /srv/$1_$v.deb
    done
    dpkg -i /srv/$1_1.deb
}"""


def provide_packages(app, machines):
    """Builds /srv/PACKAGE_VERSION.deb, and installs version 1. NAME owns the directory; NAME-lib is unrelated."""
    for machine in machines:
        machine.sh(f"{BUILD}\nbuild {app.name} {app.directory}; build {app.name}-lib")
