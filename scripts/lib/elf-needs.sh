# Derives a package's library dependencies from its ELF files, and checks that the oldest supported
# distribution, Ubuntu 22.04, can satisfy them. Sourced by scripts/package and scripts/make-image, after criu.sh.

newest_glibc=2.35 newest_glibcxx=3.4.30 # the symbol versions of Ubuntu 22.04
# The libraries that every supported distribution has, in a package of its own.
portable_libraries='^(ld-linux-x86-64|lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+|atomic|crypto|ssl|seccomp|pam|zstd))\.so\.[0-9]+$'

# elf_needs PATH...: prints the libraries and symbol versions that the ELF files under the paths need and do
# not provide themselves, one per line. A library without a C library, such as krg-steer.so, has no symbol
# versions, so the only evidence of too new headers is an __isoc23_ function.
elf_needs() {
  local provided
  provided=$(find "$@" -type f -name '*.so.*' -printf '%f\n')
  find "$@" -type f \( -perm -u+x -o -name '*.so' -o -name '*.so.*' -o -name '*.node' \) \
    -exec readelf -W -d -V --dyn-syms {} + 2>/dev/null \
    | sed -nE 's/.*\(NEEDED\).*\[(.*)\]$/\1/p; s/.* Name: (GLIBC(XX)?_[0-9.]+) .*/\1/p; s/.* UND __isoc23_.*/GLIBC_2.38/p' \
    | sort -u | grep -vxF "${provided:-none}" \
    | if [[ $provided == *libstdc++* ]]; then grep -v '^GLIBCXX_'; else cat; fi
  return 0 # readelf also fails for scripts
}

# newest_needed PREFIX: reads the output of elf_needs, and prints the highest version of GLIBC or GLIBCXX.
newest_needed() { sed -n "s/^$1_//p" | sort -V | tail -n 1; }

# unportable_needs PATH...: prints the needs that a supported distribution may lack, separated by spaces.
unportable_needs() {
  local need
  for need in $(elf_needs "$@"); do
    case $need in
      GLIBC_*) version_at_least "$newest_glibc" "${need#*_}" ;;
      GLIBCXX_*) version_at_least "$newest_glibcxx" "${need#*_}" ;;
      *) [[ $need =~ $portable_libraries ]] ;;
    esac || printf '%s\n' "$need"
  done | xargs
}
