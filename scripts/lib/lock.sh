# Sourced by lock_tree (project.sh) before a script changes anything. Takes an exclusive lock on
# descriptor 9, so that only one setup or build runs in this tree at a time. Waits up to ten minutes for the
# lock.
mkdir -p dist
exec 9>dist/.lock
! command -v flock >/dev/null || flock -w 600 9 || fail 'Timed out after 10 minutes waiting for another setup or build of this tree: stop that process and try again.'
