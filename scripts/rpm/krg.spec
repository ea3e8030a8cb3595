# The RPM description of the tree that scripts/package stages. That script defines the krg_* macros, and turns
# the maintainer scripts in scripts/debian/ into the bodies of the scriptlets.

# Package the files unchanged: stripping would damage Node.js, and CRIU's libraries are private.
%global __spec_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w3.zstdio

Name: krg
Version: %{krg_version}
Release: 1
Summary: Live migration of running programs between Linux machines
License: MIT and GPL-2.0-only and LGPL-2.1-or-later
ExclusiveArch: x86_64
AutoReqProv: no
Requires: %{krg_requires}
Recommends: nodejs >= 1:26
Suggests: htop, psmisc

%description
krg joins Linux machines into a cluster and transparently migrates running,
unmodified programs to the nodes that have free CPU and memory. It runs in
user space on stock kernels.

%install
mkdir -p "%{buildroot}"
cp -al "%{krg_work}/tree/etc" "%{krg_work}/tree/opt" "%{krg_work}/tree/usr" "%{buildroot}/"

# Each scriptlet translates rpm's argument, the number of installed versions, into dpkg's action. rpm has no
# purge, so the configuration and the keys always stay.
%pre -f %{krg_work}/preinst
if [ "$1" = 1 ]; then set -- install; else set -- upgrade; fi

%post -f %{krg_work}/postinst
set -- configure

%triggerin -f %{krg_work}/postinst -- nodejs
set -- triggered

%triggerpostun -f %{krg_work}/postinst -- nodejs
set -- triggered

%preun -f %{krg_work}/prerm
if [ "$1" = 0 ]; then set -- remove; else set -- upgrade; fi

%postun -f %{krg_work}/postrm
set -- remove

%files -f %{krg_work}/files
%defattr(-,root,root,-)
%config(noreplace) /etc/pam.d/krg
