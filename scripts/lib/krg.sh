# Copies krg into a package or a boot image. Sourced by scripts/package and scripts/make-image.

# packaged_paths: prints the paths that `files` in package.json selects, and the run-time dependencies. npm
# counts the TypeScript compiler among those, because a dependency names it as an optional peer.
packaged_paths() (
  shopt -s globstar
  # shellcheck disable=SC2046 # the shell expands the patterns
  for path in package.json README.md LICENSE $(node -p '
    const modules = Object.entries(require("./package-lock.json").packages)
      .filter(([path, { dev }]) => !dev && !/\/@?typescript/.test(path) && path.split("node_modules/").length === 2);
    [...require("./package.json").files.filter((path) => path[0] !== "!"), ...modules.map(([path]) => path)].join("\n")')
  do [ ! -e "$path" ] || printf '%s\n' "$path"; done # esbuild lists a binary for every platform
)

# unpack_krg DIRECTORY: fills DIRECTORY with the files that npm would install, except those that only a compiler
# or a debugger reads. `npm pack` is not used, because it is many times slower. Must run in krg's root directory.
unpack_krg() {
  if [ ! -e tsconfig.json ]; then cp -a . "$1"; return; fi # already an installed copy, not a source tree
  packaged_paths \
    | tar -c --hard-dereference --mode=u+w,go=rX --exclude='*.map' --exclude='node_modules/*.'{ts,cts,mts} \
      --exclude=dist/{agent,cli,lab,proto,scheduler,web}'/*.d.ts' -T - \
    | tar -x --no-same-owner -C "$1" || return
  find "$1" -type l -delete -o -type d -empty -delete
}
