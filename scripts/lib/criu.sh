# Shell functions that provide a working CRIU: the installed CRIU if it is new enough, or else a private copy
# of a newer Debian package under $KRG_PREFIX (default /opt/krg). The system's installed packages never
# change.

wanted_criu=4.2 # older versions cannot dump a process with an inet socket on Linux 6.16 or later
criu_suite=forky # the oldest Debian suite with that version
prefix=${KRG_PREFIX:-/opt/krg}
private_criu=$prefix/criu/criu

# criu_version COMMAND...: prints the version of the CRIU that COMMAND runs, or nothing.
criu_version() { "$@" --version 2>/dev/null | sed -n 's/^Version: //p'; }

# criu_works COMMAND...: succeeds if the CRIU is new enough and `criu check` accepts this kernel.
criu_works() {
  local version
  version=$(criu_version "$@")
  [ -n "$version" ] && dpkg --compare-versions "$version" ge "$wanted_criu" || return 1
  "$@" check >"$work/criu-check" 2>&1 && grep -q 'Looks good' "$work/criu-check"
}

# find_criu: sets $criu to the path of a working CRIU, or fails if there is none.
find_criu() {
  criu=$(command -v criu) && criu_works "$criu" && return
  criu=$private_criu
  [ -x "$criu" ] && criu_works "$criu"
}

# debian_mirror: prints the URL of the Debian mirror that apt uses on this machine. Matching the label
# "Debian" excludes the security archive and third-party repositories.
debian_mirror() {
  apt-get indextargets --format '$(LABEL)|$(COMPONENT)|$(REPO_URI)' 'Created-By: Packages' 2>/dev/null \
    | awk -F '|' '$1 == "Debian" && $2 == "main" { print $3; exit }'
}

debian_keyring() {
  local keyring
  for keyring in /usr/share/keyrings/debian-archive-keyring.pgp /usr/share/keyrings/debian-archive-keyring.gpg; do
    if [ -r "$keyring" ]; then printf '%s' "$keyring"; return; fi
  done
  return 1
}

# write_apt_configuration MIRROR KEYRING: sets up a private apt state in $work/apt, with one suite and no
# installed packages. apt reads this configuration after the system's, so proxy settings and credentials still
# apply.
write_apt_configuration() {
  local apt=$work/apt
  mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$apt/parts"
  chmod 755 "$work" "$apt" # apt downloads as an unprivileged user
  : >"$apt/status"
  printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By: %s\n' "$1" "$criu_suite" "$2" >"$apt/krg.sources"
  cat >"$apt/configuration" <<END
Dir::Etc::sourcelist "$apt/krg.sources";
Dir::Etc::sourceparts "$apt/parts";
Dir::Etc::preferences "/dev/null";
Dir::Etc::preferencesparts "$apt/parts";
Dir::State "$apt";
Dir::State::lists "$apt/lists";
Dir::State::status "$apt/status";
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

# update_lists: fetches and verifies the suite's package index. A signature failure gets a separate error
# message, because the fix is different.
update_lists() {
  apt_get -c "$work/apt/configuration" update >"$work/output" 2>&1
  if grep -qE 'NO_PUBKEY|is not signed|Missing key|No public key|couldn.t be verified|verification failed' "$work/output"; then
    finish failed
    fail "The keys in debian-archive-keyring are too old to verify Debian $criu_suite, which provides CRIU $wanted_criu: upgrade that package (apt-get install --only-upgrade debian-archive-keyring) and run this again."
  fi
  ls "$work"/apt/lists/*_Packages* >/dev/null 2>&1 && return
  finish failed
  tail -n 10 "$work/output" >&2
  fail "The configured Debian mirror does not serve the suite $criu_suite, which provides CRIU $wanted_criu: see above."
}

# unpack_criu: unpacks the downloaded packages into $prefix/criu.tmp, writes a wrapper script, and checks that
# the unpacked CRIU works.
unpack_criu() {
  local target=$prefix/criu.tmp libraries=usr/lib/x86_64-linux-gnu package
  rm -rf "$target"
  mkdir -p "$target"
  for package in "$work"/apt/cache/archives/*.deb; do
    quietly "Could not unpack ${package##*/}: see above; check the free space in $prefix." dpkg -x "$package" "$target"
  done
  cat >"$target/criu" <<END
#!/bin/sh
# Runs CRIU from Debian $criu_suite with the libraries of that suite instead of the system's libraries.
here=\${0%/*} # relative, because this directory may be copied to another machine or path
exec "\$here/$libraries/ld-linux-x86-64.so.2" --library-path "\$here/$libraries" "\$here/usr/sbin/criu" "\$@"
END
  chmod 755 "$target/criu"
  criu_works "$target/$libraries/ld-linux-x86-64.so.2" --library-path "$target/$libraries" "$target/usr/sbin/criu" && return
  finish failed
  tail -n 10 "$work/criu-check" >&2
  fail "CRIU from Debian $criu_suite does not work on this kernel: see the output of criu check above."
}

make_private_criu() {
  local mirror keyring
  mirror=$(debian_mirror)
  if [ -z "$mirror" ]; then # apt knows a repository's label only after an update
    apt_get update >"$work/output" 2>&1
    mirror=$(debian_mirror)
  fi
  [ -n "$mirror" ] || fail 'Cannot download CRIU: /etc/apt/sources.list and sources.list.d name no usable Debian archive. Add one, or check the output of apt-get update.'
  keyring=$(debian_keyring) || fail 'The package debian-archive-keyring, which is needed to verify downloads, is not installed: apt-get install debian-archive-keyring.'
  begin criu "fetching CRIU $wanted_criu or newer from Debian $criu_suite into $prefix/criu"
  write_apt_configuration "$mirror" "$keyring"
  update_lists
  quietly "Could not fetch CRIU from Debian $criu_suite: see above." \
    apt_get -c "$work/apt/configuration" install --download-only criu
  unpack_criu
  rm -rf "$prefix/criu.old"
  [ ! -e "$prefix/criu" ] || mv "$prefix/criu" "$prefix/criu.old"
  mv "$prefix/criu.tmp" "$prefix/criu"
  rm -rf "$prefix/criu.old"
  finish 'done'
}

# provide_criu: sets $criu to the path of a working CRIU, and fetches a private copy if necessary.
provide_criu() {
  find_criu || make_private_criu
  find_criu || fail "The CRIU in $prefix/criu does not run from that location; remove $prefix/criu and run this again."
}

# install_criu: provides a working CRIU and records the path in dist/criu-command.
install_criu() {
  provide_criu
  mkdir -p dist
  [ "$(cat dist/criu-command 2>/dev/null)" = "$criu" ] || printf '%s\n' "$criu" >dist/criu-command
  ok criu "$(criu_version "$criu") at $criu"
}
