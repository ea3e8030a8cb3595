# Shell functions that build the generated parts of the tree: node_modules, dist/ and native/build/.
# install_modules and the update_* functions skip a step whose output is newer than its sources, and then
# write nothing, so any user can run a checkout that another user has built.

typescript_sources='agent bench cli lab proto scheduler task web test/sim/engine test/sim/workloads test/view package-lock.json tsconfig.json tsconfig.build.json'

# newer_than STAMP PATH...: succeeds if STAMP is missing, or if anything under a PATH is newer than STAMP.
# Deleted files count too, because a deletion updates the directory's modification time.
newer_than() {
  local stamp=$1
  shift
  [ ! -e "$stamp" ] || [ -n "$(find "$@" \( -path native/build -o -path bench/results \) -prune -o -newer "$stamp" -print -quit 2>/dev/null)" ]
}

# lock_tree: call before changing a generated file. Exits if the caller cannot write the generated files.
# Otherwise takes the build lock, unless this shell already holds the lock.
lock_tree() {
  local path
  [ -z "${locked-}" ] || return 0
  for path in . dist dist/.lock proto/generated; do
    [ ! -e "$path" ] || [ -w "$path" ] || fail "This checkout must be built, but uid $EUID cannot write to $(readlink -f "$path"): run \"npm run setup\" as its owner ($(stat -c %U "$path")), or use a clone of your own."
  done
  . scripts/lib/lock.sh
  locked=1
}

# give_to_owner PATH...: gives generated files to the owner of the checkout, so that the owner can still build
# after `sudo npm run demo`.
give_to_owner() {
  [ "$EUID" != 0 ] || [ -O . ] || chown -hR --reference=. "$@" 2>/dev/null
  return 0
}

# npm_ci: runs `npm ci` up to three times. One reset connection out of several hundred fails the whole
# command, and a retry finds the completed downloads in npm's cache.
npm_ci() {
  local try cache
  cache=$(npm config get cache 2>/dev/null)
  # A user in a container often has no writable home directory.
  mkdir -p "$cache" 2>/dev/null && [ -w "$cache" ] || local -x npm_config_cache=$work/npm-cache
  for try in 1 2 3; do
    npm ci --ignore-scripts --no-audit --no-fund --loglevel=error && return 0
    printf 'npm ci failed, attempt %s of 3\n' "$try"
  done
  return 1
}

install_modules() {
  # npm ci writes this file last.
  if ! newer_than node_modules/.package-lock.json package-lock.json; then
    ok npm 'node_modules matches package-lock.json'
    return
  fi
  # npm ci would empty the link's target, which belongs to another tree.
  if [ -L node_modules ]; then
    ok npm "node_modules is a link to $(readlink node_modules); not modified"
    return
  fi
  lock_tree
  newer_than node_modules/.package-lock.json package-lock.json || return 0 # installed by the lock's last holder
  begin npm 'installing the packages in package-lock.json'
  quietly 'npm ci failed three times: see above; check that the npm registry is reachable.' npm_ci
  touch node_modules/.package-lock.json
  give_to_owner node_modules
  finish 'done'
}

# remove_stale_output: deletes compiled files whose source no longer exists, so that dist/ mirrors the
# sources.
remove_stale_output() {
  local output source
  find dist -type f \( -name '*.js' -o -name '*.js.map' -o -name '*.d.ts' \) | while read -r output; do
    source=${output#dist/}
    source=${source%.d.ts}
    [ -e "${source%.js*}.ts" ] || rm -f "$output"
  done
}

# build_typescript and build_native always build. Each dates its stamp file to the start of the compilation,
# so that a source edited during the build still counts as newer.
build_typescript() {
  lock_tree
  begin build 'compiling TypeScript into dist/'
  quietly 'Cannot generate proto/generated/ from the .proto files: see above.' node scripts/generate-proto.cjs
  touch "$work/looked"
  quietly 'The TypeScript sources do not compile: see above.' node_modules/.bin/tsc -p tsconfig.build.json
  remove_stale_output
  quietly 'Cannot bundle the commands: see above.' node scripts/bundle-commands.cjs
  quietly 'Cannot bundle dist/agent/krgd.js: see above.' node scripts/bundle-agent.cjs
  quietly 'Cannot bundle web/page/: see above.' build_page
  touch -r "$work/looked" dist/.stamp
  give_to_owner dist proto/generated
  finish 'done'
}

# build_page: bundles the web page that krgview serves.
build_page() {
  node_modules/.bin/esbuild page=web/page/main.tsx --bundle --minify --format=esm --target=es2022 --jsx=automatic \
    --jsx-import-source=preact --legal-comments=none --log-level=warning --outdir=dist/web/page && cp web/page/index.html dist/web/page/
}

build_native() {
  lock_tree
  begin native 'compiling native/ into native/build/'
  mkdir -p native/build # creating native/build after the stamp would make native/ look modified
  touch "$work/looked"
  quietly 'native/ does not compile: see above.' make -s -j "$(nproc)" -C native
  touch -r "$work/looked" dist/.stamp-native
  give_to_owner dist native/build
  finish 'done'
}

update_typescript() {
  # shellcheck disable=SC2086 # a list of paths
  if newer_than dist/.stamp $typescript_sources; then build_typescript; else ok build 'dist/ is up to date'; fi
}

update_native() {
  if [ ! -d native/build ] || newer_than dist/.stamp-native native proto/native; then build_native
  else ok native 'native/build/ is up to date'; fi
}
