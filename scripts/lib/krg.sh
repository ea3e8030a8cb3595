# Copies krg into a boot image. Sourced by scripts/make-image.

# unpack_krg DIRECTORY: fills DIRECTORY with the files that npm would install, including this tree's
# dependencies. Must run in krg's root directory, with $work set to a scratch directory.
unpack_krg() {
  if [ ! -e tsconfig.json ]; then cp -a . "$1"; return; fi # already an installed copy, not a source tree
  npm pack --ignore-scripts --silent --pack-destination="$work" >/dev/null \
    && tar xzf "$work"/krg-*.tgz -C "$1" --strip-components=1
}
