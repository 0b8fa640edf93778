# The RPM has the files and the scripts of the Debian package. scripts/dist.sh defines the quorate_ macros.

# The binary is already stripped, and may be for another architecture than this machine's.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w9.gzdio

Name: quorate
Version: %{quorate_version}
Release: 1
Summary: Distributed wide-column database that states the consistency it delivered
License: Apache-2.0
Requires(post): coreutils, /usr/sbin/useradd
Recommends: chrony

%description
Quorate is a replicated database that works with Cassandra's drivers.
Installing the package does not start a node.

%install
mkdir -p %{buildroot}
cp -a %{quorate_files}/usr %{buildroot}
mv %{buildroot}/usr/share/zsh/vendor-completions %{buildroot}/usr/share/zsh/site-functions

%post
set -- configure
%include %{quorate_scripts}/postinst

%preun
# The argument is the number of versions that stay installed.
[ "$1" = 0 ] || exit 0
# RPM has no purge, which would do this.
rm -f /etc/systemd/system/multi-user.target.wants/quorate.service
set -- remove
%include %{quorate_scripts}/prerm

%postun
set -- remove
%include %{quorate_scripts}/postrm

%files
%defattr(-,root,root,-)
/usr/bin/*
/usr/lib/sysctl.d/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/doc/quorate
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/quorate
/usr/share/zsh/site-functions/*
