# Shell functions that provide CRIU: the installed CRIU if krg was tested with its version, or else a private
# copy under $KRG_PREFIX (default /opt/krg). The copy comes from a newer release of this machine's own
# distribution, through a private apt state. The system's packages and apt sources never change.
#
# Overrides, which docs/admin/installation.md describes: KRG_CRIU, KRG_CRIU_MIRROR, KRG_CRIU_SUITES,
# KRG_CRIU_KEYRING and KRG_CRIU_UNTESTED.

# criu_bound NAME: prints a bound of the tested range, which package.json defines for the agent too.
criu_bound() {
  local pattern="\"criu\": \\{[^}]*\"$1\": \"([^\"]*)\""
  [[ $(<"${BASH_SOURCE[0]%/*}/../../package.json") =~ $pattern ]] && echo "${BASH_REMATCH[1]}"
}

criu_min=$(criu_bound min) criu_below=$(criu_bound below)
criu_range="at least $criu_min and below $criu_below"
prefix=${KRG_PREFIX:-/opt/krg}
private_criu=$prefix/criu/criu
criu_libraries=usr/lib/x86_64-linux-gnu
own_criu_advice="build CRIU $criu_min from its sources and set KRG_CRIU to the program's path"

# criu_version PROGRAM: prints the version of a CRIU, or nothing if the program does not run.
criu_version() { "$1" --version 2>/dev/null | sed -n 's/^Version: //p'; }

# version_at_least VERSION REFERENCE: compares two versions such as 4.2.1.
version_at_least() { printf '%s\n' "$2" "$1" | sort -C -V; }

is_tested_version() { version_at_least "$1" "$criu_min" && ! version_at_least "$1" "$criu_below"; }

# is_accepted_version VERSION: succeeds for a tested version, and for any version with KRG_CRIU_UNTESTED=1.
is_accepted_version() { [ -n "$1" ] && { [ "${KRG_CRIU_UNTESTED-}" = 1 ] || is_tested_version "$1"; }; }

is_accepted_criu() { is_accepted_version "$(criu_version "$1")"; }

# find_criu: sets $criu to the path of an accepted CRIU, or fails if there is none. Exits if the CRIU that the
# user chose is unusable.
find_criu() {
  if [ -n "${KRG_CRIU-}" ]; then
    local version
    criu=$(realpath -s "$KRG_CRIU") version=$(criu_version "$criu")
    [ -n "$version" ] || fail "KRG_CRIU is set to $KRG_CRIU, which is not a CRIU that runs: correct or unset the variable."
    is_accepted_version "$version" && return
    fail "$criu is CRIU $version, and krg is tested with versions $criu_range: choose another CRIU, or set KRG_CRIU_UNTESTED=1."
  fi
  # A tested version comes first even if untested versions are allowed, because the system's CRIU is often ancient.
  criu=$(command -v criu) && is_tested_version "$(criu_version "$criu")" && return
  criu=$private_criu
  is_accepted_criu "$criu"
}

# archive_keyring NAME: prints the path of the keyring of the archive "debian" or "ubuntu".
archive_keyring() {
  local keyring
  for keyring in /usr/share/keyrings/"$1"-archive-keyring.{pgp,gpg}; do
    if [ -r "$keyring" ]; then printf '%s' "$keyring"; return; fi
  done
  return 1
}

# choose_archive: describes the archive of this machine's distribution in the variables $archive (the label of
# its indexes), $suites (the releases to try), $components and $keyring_package. Packages of one distribution
# are never fetched on another.
choose_archive() {
  local family
  family=$(. /etc/os-release 2>/dev/null && printf ' %s %s ' "${ID-}" "${ID_LIKE-}")
  command -v apt-get >/dev/null || family=''
  case $family in
    *' ubuntu '*) archive=Ubuntu suites='resolute devel' components='main universe' keyring_package=ubuntu-keyring ;;
    *' debian '*) archive=Debian suites='forky sid' components=main keyring_package=debian-archive-keyring ;;
    *) fail "No CRIU of a tested version ($criu_range) is installed, and krg can download CRIU only on Debian and Ubuntu. Install your distribution's criu package if its version fits, or $own_criu_advice." ;;
  esac
  suites=${KRG_CRIU_SUITES:-$suites}
}

# archive_mirrors: prints the URLs of the mirrors of $archive in this machine's apt sources. apt knows labels
# only after an update, so without labels every source is a candidate. The keyring rejects the wrong ones.
archive_mirrors() {
  local mirrors
  mirrors=$(apt-get indextargets --format '$(LABEL)|$(REPO_URI)' 'Created-By: Packages' 'Component: main' 2>/dev/null \
    | sed -n "s/^$archive|//p")
  [ -n "$mirrors" ] || mirrors=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' \
    'Created-By: Packages' 'Component: main' 2>/dev/null)
  printf '%s\n' "$mirrors" | awk 'NF && !seen[$0]++'
}

# write_apt_configuration MIRROR SUITE KEYRING: sets up a private apt state in $work/apt, with one release and
# no installed packages. apt reads this configuration after the system's, so proxy settings and credentials
# still apply.
write_apt_configuration() {
  local apt=$work/apt pockets=$2
  [ "$archive" != Ubuntu ] || pockets+=" $2-updates" # Ubuntu publishes fixes only in this separate suite
  rm -rf "$apt"
  mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$apt/parts"
  chmod 755 "$work" "$apt" # apt downloads as an unprivileged user
  : >"$apt/status"
  printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: %s\nTargets: Packages\nSigned-By: %s\n' \
    "${1/#file:/copy:}" "$pockets" "$components" "$3" >"$apt/krg.sources" # apt downloads nothing from file:
  cat >"$apt/configuration" <<END
Dir::Etc::sourcelist "$apt/krg.sources";
Dir::Etc::sourceparts "$apt/parts";
Dir::Etc::preferences "/dev/null";
Dir::Etc::preferencesparts "$apt/parts";
Dir::State "$apt";
Dir::State::lists "$apt/lists";
Dir::State::status "$apt/status";
Dir::Log "$apt";
Dir::Cache "$apt/cache";
Dir::Cache::archives "$apt/cache/archives";
APT::Architecture "amd64";
#clear APT::Architectures;
APT::Architectures { "amd64"; };
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear DPkg::Post-Invoke;
#clear APT::Default-Release;
APT::Install-Recommends "false";
APT::Get::AllowUnauthenticated "false";
Acquire::AllowInsecureRepositories "false";
Acquire::AllowWeakRepositories "false";
Acquire::Languages "none";
END
}

# offered_versions: prints "CRIU_VERSION PACKAGE_VERSION" for each CRIU in the private apt state, newest first.
offered_versions() {
  apt-cache -c "$work/apt/configuration" madison criu 2>/dev/null \
    | awk '{ version = $3; sub(/^[0-9]+:/, "", version); sub(/[-+~].*/, "", version); print version, $3 }'
}

# choose_package TEST: prints the package version of the newest offered CRIU whose version passes TEST.
choose_package() {
  local version package
  while read -r version package; do
    if "$1" "$version"; then printf '%s' "$package"; return; fi
  done < <(offered_versions)
  return 1
}

# download_criu MIRROR SUITE KEYRING: downloads an accepted CRIU and its libraries into the private apt state.
# On failure, prints the reason as a phrase.
download_criu() {
  local package offered
  write_apt_configuration "$@"
  LC_ALL=C apt_get -c "$work/apt/configuration" update >"$work/output" 2>&1
  if package=$(choose_package is_tested_version || choose_package is_accepted_version); then
    apt_get -c "$work/apt/configuration" install --download-only "criu=$package" >"$work/output" 2>&1 && return
    echo "the download failed ($(grep -m 1 '^E:' "$work/output"))"
  elif offered=$(offered_versions | cut -d ' ' -f 1 | uniq | xargs) && [ -n "$offered" ]; then
    echo "has only CRIU $offered, which KRG_CRIU_UNTESTED=1 would accept"
  elif grep -qE 'NO_PUBKEY|is not signed|Missing key|No public key|couldn.t be verified|verification failed' "$work/output"; then
    echo "not signed by a key in $3; upgrading the package $keyring_package may help"
  elif ls "$work"/apt/lists/*_Packages* >/dev/null 2>&1; then
    echo 'has no criu package'
  else
    echo "not available ($(grep -m 1 '^[EW]:' "$work/output"))"
  fi
  return 1
}

# write_criu_wrapper DIRECTORY: writes DIRECTORY/criu, which runs the CRIU below DIRECTORY.
write_criu_wrapper() {
  cat >"$1/criu" <<END
#!/bin/sh
# Runs CRIU with the libraries that it was built for, instead of the system's libraries.
here=\${0%/*} # relative, because this directory may be copied to another machine or path
exec "\$here/$criu_libraries/ld-linux-x86-64.so.2" --library-path "\$here/$criu_libraries" "\$here/usr/sbin/criu" "\$@"
END
  chmod 755 "$1/criu"
}

# unpack_criu DIRECTORY: unpacks the downloaded packages, and adds the wrapper.
unpack_criu() {
  local package directory
  rm -rf "$1" && mkdir -p "$1/usr" || return
  for package in "$work"/apt/cache/archives/*.deb; do dpkg-deb -x "$package" "$1" || return; done
  for directory in lib sbin; do # packages from before the /usr merge
    [ ! -d "$1/$directory" ] || [ -L "$1/$directory" ] || { cp -a "$1/$directory" "$1/usr/" && rm -r "${1:?}/$directory"; } || return
  done
  write_criu_wrapper "$1" && "$1/criu" --version
}

# copy_criu PROGRAM DIRECTORY: makes a private copy of an installed or self-built CRIU and of its libraries.
copy_criu() {
  local library
  mkdir -p "$2/usr/sbin" "$2/$criu_libraries" && cp -L "$1" "$2/usr/sbin/criu" || return
  for library in $(ldd "$1" | grep -o '/[^ ]*'); do cp -L "$library" "$2/$criu_libraries/" || return; done
  write_criu_wrapper "$2" && "$2/criu" --version
}

# make_private_criu: downloads CRIU into $prefix/criu, from the first suite and mirror that has an accepted
# version. Needs neither root nor a kernel that can run CRIU. Exits with an explanation on failure.
make_private_criu() {
  local archive suites components keyring_package keyring mirrors mirror suite reason reasons=''
  choose_archive
  local advice="Set KRG_CRIU_MIRROR to the URL of a full $archive mirror, or $own_criu_advice."
  mirrors=${KRG_CRIU_MIRROR:-$(archive_mirrors)}
  [ -n "$mirrors" ] || fail "Cannot download CRIU: this machine's apt sources name no usable $archive archive. $advice"
  keyring=${KRG_CRIU_KEYRING:-$(archive_keyring "${archive,}")} \
    || fail "Cannot download CRIU: the package $keyring_package, which verifies the download, is not installed. Install that package."
  begin criu "fetching CRIU $criu_min from a newer $archive release into $prefix/criu"
  for suite in $suites; do
    for mirror in $mirrors; do
      if reason=$(download_criu "$mirror" "$suite" "$keyring"); then
        quietly "Could not unpack and run CRIU from $archive $suite: see above; check the free space in $prefix." \
          unpack_criu "$prefix/criu.tmp"
        replace_private_criu
        finish "done ($suite)"
        return
      fi
      reasons+=$'\n'"  $suite at ${mirror/\/\/*@/\/\/}: $reason" # without the mirror's credentials
    done
  done
  finish failed
  fail "Cannot download a tested CRIU ($criu_range) from $archive:$reasons"$'\n'"$advice"
}

replace_private_criu() {
  rm -rf "$prefix/criu.old"
  [ ! -e "$prefix/criu" ] || mv "$prefix/criu" "$prefix/criu.old"
  mv "$prefix/criu.tmp" "$prefix/criu"
  rm -rf "$prefix/criu.old"
}

# provide_criu: sets $criu to the path of an accepted CRIU, and fetches a private copy if necessary.
provide_criu() {
  find_criu || make_private_criu
  find_criu || fail "$private_criu does not run, or is not a tested version ($criu_range). Remove $prefix/criu and run this again, or $own_criu_advice."
}

# install_criu: provides a CRIU that works on this kernel, and records the path in dist/criu-command.
install_criu() {
  provide_criu
  if ! "$criu" check >"$work/criu-check" 2>&1 || ! grep -q 'Looks good' "$work/criu-check"; then
    tail -n 10 "$work/criu-check" >&2
    fail "CRIU $(criu_version "$criu") does not work on this machine: see the output of \"$criu check\" above."
  fi
  mkdir -p dist
  [ "$(cat dist/criu-command 2>/dev/null)" = "$criu" ] || printf '%s\n' "$criu" >dist/criu-command
  ok criu "$(criu_version "$criu") at $criu"
}
