# A podman to measure against: the installed one, or the packages of the machine's own Debian unpacked beside each other, which nothing else sees.

podman_root=${KRG_PREFIX:-/opt/krg}/podman

# find_podman: notes in dist/podman-root where podman is (- for the installed one); fails when there is none yet.
find_podman() {
  local root
  if command -v podman >/dev/null && command -v runc >/dev/null; then root=-
  elif [ -x "$podman_root/usr/bin/podman" ] && [ -x "$podman_root/usr/sbin/runc" -o -x "$podman_root/usr/bin/runc" ]; then root=$podman_root
  else return 1; fi
  mkdir -p dist
  printf '%s\n' "$root" >dist/podman-root
  ok podman "benchmark baseline, in ${root/#-/the system directories}"
}

# download_podman: the packages that the machine lacks for it, without their recommendations; apt verifies them as always.
download_podman() {
  mkdir -p "$work/archives/partial"
  chmod 755 "$work" "$work/archives" # apt downloads as a user of its own
  apt_get -o Dir::Cache::archives="$work/archives" -o Debug::NoLocking=true --no-install-recommends --download-only install podman runc
}

unpack_podman() {
  local package
  rm -rf "$podman_root.tmp"
  mkdir -p "$podman_root.tmp" || return
  for package in "$work"/archives/*.deb; do dpkg -x "$package" "$podman_root.tmp" || return; done
  rm -rf "$podman_root"
  mv "$podman_root.tmp" "$podman_root"
}

# fetch_podman: fails, and says so, where it cannot be fetched.
fetch_podman() {
  begin podman "fetching Debian's podman (a benchmark baseline) into $podman_root"
  if { download_podman || { apt_get update && download_podman; }; } >"$work/output" 2>&1 && unpack_podman >>"$work/output" 2>&1 && find_podman >/dev/null; then
    finish 'done'
    return
  fi
  rm -rf "$podman_root.tmp"
  finish 'failed; the benchmarks will skip it'
  tail -n 5 "$work/output" >&2
  return 1
}
