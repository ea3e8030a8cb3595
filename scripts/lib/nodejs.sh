# Provides the Node.js that a package or a boot image bundles, for machines whose distribution has none that is new
# enough. Sourced by scripts/package and scripts/make-image. The bundled copy must be a long-term support (LTS)
# release that still gets security updates.

bundled_major=26 # the oldest release line that krg supports, which is fetched from conda-forge

# is_supported_lts PROGRAM: succeeds if PROGRAM is an LTS release of Node.js that krg supports, before its end of life.
# Line 26 ends on April 30, 2029, and each later line one year after its predecessor (github.com/nodejs/Release).
is_supported_lts() {
  "$1" -e 'const major = parseInt(process.versions.node);
    process.exit(major >= process.argv[1] && process.release.lts && Date.now() < Date.UTC(2003 + major, 4, 1) ? 0 : 1)' \
    "$bundled_major" 2>/dev/null
}

# is_bundleable PROGRAM: succeeds for a supported LTS release that runs on every supported distribution.
is_bundleable() { is_supported_lts "$1" && [ -z "$(unportable_needs "$1")" ]; }

# copy_nodejs PROGRAM DIRECTORY: bundles a self-contained Node.js, such as an official release.
copy_nodejs() {
  local license
  install -D -m 755 "$1" "$2/bin/node" || return
  for license in /usr/share/doc/nodejs/LICENSE "${1%/*}/../LICENSE"; do
    [ ! -f "$license" ] || install -D -m 644 "$license" "$2/licenses/nodejs/LICENSE" || return
  done
}

# fetch_nodejs DIRECTORY INSTALLED_PATH: bundles conda-forge's Node.js, with its libraries and their licenses.
# The bundled OpenSSL reads its configuration from below the installation prefix. That prefix must be
# INSTALLED_PATH: a user could create the temporary path on a node, and so make the agent load a library.
fetch_nodejs() {
  local environment=$work/nodejs library package_folder
  micromamba create --yes --quiet --prefix "$environment" --relocate-prefix "$2" --always-copy \
    --override-channels --channel conda-forge "nodejs=$bundled_major" || return
  is_supported_lts "$environment/bin/node" \
    || { echo "conda-forge's Node.js $("$environment/bin/node" -v) is not a supported LTS release" && return 1; }
  install -D -m 755 "$environment/bin/node" "$1/bin/node" || return
  for library in $(ldd "$environment/bin/node" | grep -o "$environment/[^ ]*"); do
    install -D -m 644 "$library" "$1/lib/${library##*/}" || return
  done
  mkdir "$1/licenses" || return
  for package_folder in $(sed -nE 's/^ *"extracted_package_dir": "(.*)",?$/\1/p' "$environment"/conda-meta/*.json); do
    [ ! -d "$package_folder/info/licenses" ] \
      || cp -R "$package_folder/info/licenses" "$1/licenses/${package_folder##*/}" || return
  done
  ! grep -rlF "$work" "$1"
}

# stage_nodejs DIRECTORY INSTALLED_PATH: bundles $KRG_NODE, or else the running Node.js if it qualifies, or else a
# download. Exits with an explanation if none of these is possible.
stage_nodejs() {
  local program
  program=$("${KRG_NODE:-node}" -p process.execPath 2>/dev/null)
  if is_bundleable "$program"; then
    quietly "Could not copy $program: see above." copy_nodejs "$program" "$1"
  elif [ -z "${KRG_NODE-}" ] && command -v micromamba >/dev/null; then
    begin nodejs "fetching Node.js $bundled_major from conda-forge"
    quietly "Could not fetch Node.js $bundled_major: see above, or set KRG_NODE." fetch_nodejs "$1" "$2"
    finish 'done'
  else
    fail "Cannot bundle ${KRG_NODE:-$program}, because it is not an official LTS release of Node.js $bundled_major or newer that still gets security updates. Set KRG_NODE to the node program of such a release, or unset KRG_NODE and install micromamba. KRG_NODE=system builds a package that installs only where the distribution has Node.js $bundled_major."
  fi
  ok nodejs "bundling $("$1/bin/node" -v)"
}
