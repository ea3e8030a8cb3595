# Provides GNU parallel, which the benchmarks compare krg against. Uses the installed version, or unpacks the
# Debian package under $KRG_PREFIX without installing the package. Sourced by scripts/setup-bench.

parallel_root=${KRG_PREFIX:-/opt/krg}/parallel

# find_parallel: records the root directory of GNU parallel in dist/parallel-root ("-" for the installed
# version). Fails if GNU parallel is not available.
find_parallel() {
  local root
  if parallel --version 2>/dev/null | grep -q '^GNU parallel'; then root=-
  elif [ -x "$parallel_root/usr/bin/parallel" ]; then root=$parallel_root
  else return 1; fi
  mkdir -p dist
  printf '%s\n' "$root" >dist/parallel-root
  ok parallel "benchmark baseline, in ${root/#-/the system directories}"
}

# download_parallel: downloads only the package itself, because every Debian system has its dependency, Perl.
# apt verifies the download as usual.
download_parallel() {
  mkdir -p "$work/parallel"
  chmod 755 "$work" "$work/parallel" # apt downloads as an unprivileged user
  (cd "$work/parallel" && apt_get download parallel)
}

unpack_parallel() {
  rm -rf "$parallel_root.tmp"
  mkdir -p "$parallel_root.tmp" || return
  dpkg -x "$work"/parallel/parallel_*.deb "$parallel_root.tmp" || return
  rm -rf "$parallel_root"
  mv "$parallel_root.tmp" "$parallel_root"
}

# fetch_parallel: downloads and unpacks GNU parallel, or prints the error and fails.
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
