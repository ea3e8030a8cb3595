# GNU parallel to measure against: the installed one, or the machine's own Debian package unpacked beside podman, which nothing else sees.

parallel_root=${KRG_PREFIX:-/opt/krg}/parallel

# find_parallel: notes in dist/parallel-root where it is (- for the installed one); fails when there is none yet.
find_parallel() {
  local root
  if parallel --version 2>/dev/null | grep -q '^GNU parallel'; then root=-
  elif [ -x "$parallel_root/usr/bin/parallel" ]; then root=$parallel_root
  else return 1; fi
  mkdir -p dist
  printf '%s\n' "$root" >dist/parallel-root
  ok parallel "benchmark baseline, in ${root/#-/the system directories}"
}

# download_parallel: the package alone; what it needs, a Perl, every Debian has. apt verifies it as always.
download_parallel() {
  mkdir -p "$work/parallel"
  chmod 755 "$work" "$work/parallel" # apt downloads as a user of its own
  (cd "$work/parallel" && apt_get download parallel)
}

unpack_parallel() {
  rm -rf "$parallel_root.tmp"
  mkdir -p "$parallel_root.tmp" || return
  dpkg -x "$work"/parallel/parallel_*.deb "$parallel_root.tmp" || return
  rm -rf "$parallel_root"
  mv "$parallel_root.tmp" "$parallel_root"
}

# fetch_parallel: fails, and says so, where it cannot be fetched.
fetch_parallel() {
  begin parallel "fetching Debian's GNU parallel (a benchmark baseline) into $parallel_root"
  if { download_parallel || { apt_get update && download_parallel; }; } >"$work/output" 2>&1 && unpack_parallel >>"$work/output" 2>&1 && find_parallel >/dev/null; then
    finish 'done'
    return
  fi
  rm -rf "$parallel_root.tmp"
  finish 'failed; the benchmarks will skip it'
  tail -n 5 "$work/output" >&2
  return 1
}
