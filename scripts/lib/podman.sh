# Provides podman, which the benchmarks compare krg against. Uses the installed version, or unpacks the Debian
# packages under $KRG_PREFIX without installing them. Sourced by scripts/setup-bench.

podman_root=${KRG_PREFIX:-/opt/krg}/podman

# find_podman: records the root directory of podman in dist/podman-root ("-" for the installed version). Fails
# if podman is not available.
find_podman() {
  local root
  if command -v podman >/dev/null && command -v runc >/dev/null; then root=-
  elif [ -x "$podman_root/usr/bin/podman" ] && [ -x "$podman_root/usr/sbin/runc" -o -x "$podman_root/usr/bin/runc" ]; then root=$podman_root
  else return 1; fi
  mkdir -p dist
  printf '%s\n' "$root" >dist/podman-root
  ok podman "benchmark baseline, in ${root/#-/the system directories}"
}

# download_podman: downloads podman, runc and their missing dependencies, without recommended packages. apt
# verifies the downloads as usual.
download_podman() {
  mkdir -p "$work/archives/partial"
  chmod 755 "$work" "$work/archives" # apt downloads as an unprivileged user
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

# fetch_podman: downloads and unpacks podman, or prints the error and fails.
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
