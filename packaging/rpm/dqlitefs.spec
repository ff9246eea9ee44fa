# scripts/package fills this in, and packs its staged tree as it is. The scriptlets are the Debian package's scripts.
%global __os_install_post %{nil}
%global _build_id_links none

Name: dqlitefs
Version: @VERSION@
Release: 1%{?dist}
Summary: Replicated file system for SQLite databases
License: MIT AND LGPL-2.1-only AND LGPL-3.0-only WITH LGPL-3.0-linking-exception AND BSD-1-Clause AND BSD-2-Clause AND blessing
Packager: @MAINTAINER@
Requires: @LATER@
Requires(pre): coreutils findutils sed
Requires(preun): coreutils findutils sed
Requires(postun): coreutils sed
Recommends: zstd
Suggests: curl openssh-clients sqlite

%description
@DESCRIPTION@

%install
cp -a "%{stage}/." "%{buildroot}"

%pre
set -- install
@PREINST@

%post
set -- install
@POSTINST@

%preun
[ "$1" = 0 ] || exit 0
set -- remove
@PRERM@

%postun
if [ "$1" = 0 ]; then set -- remove; else set -- upgrade; fi
@POSTRM@

%files
%defattr(-,root,root)
%config(noreplace) /etc/needrestart/conf.d/dqlitefs.conf
%dir /etc/dqlitefs
%dir /etc/dqlitefs/*
/usr/lib/systemd/*/*
/usr/sbin/*
/usr/share/bash-completion/completions/*
/usr/share/dqlitefs
%doc /usr/share/doc/dqlitefs
%doc /usr/share/man/man8/*
%license /usr/share/licenses/dqlitefs
