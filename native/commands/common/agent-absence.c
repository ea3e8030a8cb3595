/* Distinguishes a machine that is not in a cluster from a node whose agent is down. */
#include "commands/common/agent-absence.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* A directory that the user may not search comes from `krgadm init` or `join`. */
static bool is_present(const char *path) {
    return access(path, F_OK) == 0 || errno == EACCES;
}

/* The paths must match SYSTEM_CONFIG_FILES in proto/user-directory.ts. */
bool is_cluster_node(void) {
    return is_present("/etc/krg/krg.toml") || is_present("/run/krg/krg.toml");
}

static bool has_rootless_config(void) {
    char path[PATH_MAX];
    const char *home = getenv("HOME");
    snprintf(path, sizeof path, "%s/.krg/krg.toml", home == NULL ? "" : home);
    return access(path, F_OK) == 0;
}

const char *explain_absent_agent(void) {
    if (is_cluster_node())
        return access("/run/systemd/system", F_OK) == 0
                   ? "krgd is not running. Start it with `sudo systemctl start krgd`; if that fails, run `krgadm doctor`."
                   : "krgd is not running. Start it with `sudo krgd &`; if that fails, run `krgadm doctor`.";
    return has_rootless_config()
               ? "this machine has only your rootless agent (`krgd --user`), which runs only tasks (`krgrun --task`). For other programs, run `krgadm init` or `krgadm join` as root."
               : "this machine is not in a cluster yet. Run `krgadm init` to create a cluster, or `krgadm join` to join one; without root, add `--user`.";
}
