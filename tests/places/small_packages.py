"""Debian and RPM packages in two versions for the application of small_app.py."""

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


SPEC = """Name: {name}
Epoch: 3
Version: %number
Release: 1
Summary: none
License: none
BuildArch: noarch
AutoReqProv: no
%description
%package lib
Summary: none
%description lib
%package plugin
Summary: none
Requires: {name}
%description plugin
%install
mkdir -p %buildroot/etc/{name} %buildroot/etc/cron.daily %buildroot{directory}
install -Dm644 /etc/systemd/system/{name}.service %buildroot/etc/systemd/system/{name}.service
touch %buildroot/etc/settings-{name}
echo true >%buildroot/etc/cron.daily/{name}.cron
%preun -p <lua>
assert(not posix.access("/run/rpm-script-fails"))
%files
/etc/systemd/system/{name}.service
/etc/cron.daily/{name}.cron
%config(noreplace) /etc/settings-{name}
%dir /etc/{name}
%dir %attr(750, app, app) {directory}
%files lib
%files plugin
"""


def provide_rpms(app, machines):
    """Builds /srv/noarch/PACKAGE-VERSION-1.noarch.rpm, and installs version 1. NAME owns the unit, the directory and
    files in /etc; NAME-plugin needs it; NAME-lib is unrelated."""
    for machine in machines:
        machine.write("/srv/app.spec", SPEC.format(name=app.name, directory=app.directory))
        machine.sh(f"""for v in 1 2; do
                rpmbuild -bb -D "number $v" -D '_rpmdir /srv' -D '__os_install_post %nil' /srv/app.spec
            done
            rpm -i /srv/noarch/{app.name}-*1-1.noarch.rpm""")
