# The Debian packages that krg needs to build and run. Installs the missing packages and upgrades nothing.

wanted_packages='gcc make libc6-dev libpam0g-dev libprotobuf-c-dev libseccomp-dev libssl-dev libzstd-dev protobuf-c-compiler iproute2 util-linux procps psmisc python3 strace tmux htop vim-tiny zstd'

# missing_packages: prints the packages in $wanted_packages that are not installed.
missing_packages() {
  local package installed
  # shellcheck disable=SC2086 # a list of words
  installed=" $(dpkg-query -W -f '${Package}:${db:Status-Status} ' $wanted_packages 2>/dev/null)"
  for package in $wanted_packages; do
    case $installed in *" $package:installed "*) ;; *) printf '%s ' "$package" ;; esac
  done
}

# apt_get ARGUMENT...: runs apt-get quietly and without prompts, and waits if another apt holds the dpkg lock.
apt_get() {
  DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=120 -o APT::Get::Assume-Yes=true "$@"
}

# fetch_packages PACKAGE...: installs the packages. A failed index update is ignored, because the failure
# matters only if the installation then fails too.
fetch_packages() {
  apt_get update
  apt_get install --no-install-recommends --no-upgrade "$@"
}

install_packages() {
  local missing
  missing=$(missing_packages)
  if [ -z "$missing" ]; then
    ok packages "$wanted_packages"
    return
  fi
  begin packages "installing with apt-get: ${missing% }"
  # shellcheck disable=SC2086 # a list of words
  quietly "apt-get could not install ${missing% }: see above; check that the package mirror is reachable." \
    fetch_packages $missing
  finish 'done'
}
