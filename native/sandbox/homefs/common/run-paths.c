/* The parts of the home node's /run that a sandbox gets. See run-paths.h. */
#include "sandbox/homefs/common/run-paths.h"

#include "sandbox/homefs/common/mounts.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* agent/migration/sandbox/run-paths.ts has the same list. */
static const char *const USER_PATHS[] = {"run/user", "run/lock", "run/media"};
static const char RUN_PREFIX[] = "run/";
enum { RUN_PREFIX_BYTES = sizeof RUN_PREFIX - 1 };

static bool skip_prefix(const char **text, const char *prefix) {
    bool matches = strncmp(*text, prefix, strlen(prefix)) == 0;
    if (matches) *text += strlen(prefix);
    return matches;
}

/*
 * Converts the target of the link /etc/resolv.conf to the path to serve. That is the target's directory,
 * because resolvers replace the file by renaming. Returns false if the target is not in /run.
 */
static bool find_resolver_path(const char *target, char path[RUN_PATH_BYTES]) {
    if (!skip_prefix(&target, "/") && !skip_prefix(&target, "../")) return false;
    skip_prefix(&target, "var/");
    if (!skip_prefix(&target, RUN_PREFIX) || strstr(target, "..") != NULL) return false;
    /* /run/krg holds keys, and the users' directories are listed separately. */
    if (strchr("./", *target) != NULL || strncmp(target, "krg", 3) == 0) return false;
    snprintf(path, RUN_PATH_BYTES, "%s%s", RUN_PREFIX, target);
    for (size_t i = 0; i < sizeof USER_PATHS / sizeof *USER_PATHS; i++)
        if (strncmp(path, USER_PATHS[i], strlen(USER_PATHS[i])) == 0) return false;
    if (strchr(target, '/') != NULL) *strrchr(path, '/') = '\0';
    return true;
}

struct run_paths list_run_paths(int root) {
    struct run_paths list = {0};
    char target[RUN_PATH_BYTES - RUN_PREFIX_BYTES] = "";
    for (size_t i = 0; i < sizeof USER_PATHS / sizeof *USER_PATHS; i++)
        strcpy(list.paths[list.count++], USER_PATHS[i]);
    int link = open_mount_point_or_link(root, "etc/resolv.conf");
    if (link < 0) return list;
    if (readlinkat(link, "", target, sizeof target - 1) > 0)
        list.count += find_resolver_path(target, list.paths[list.count]);
    close(link);
    return list;
}

int create_run_mount_point(int run, const char *path, bool is_directory) {
    char parent[RUN_PATH_BYTES];
    const char *name = path + RUN_PREFIX_BYTES;
    for (const char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        snprintf(parent, sizeof parent, "%.*s", (int)(slash - name), name);
        mkdirat(run, parent, 0755);
    }
    if (is_directory) mkdirat(run, name, 0755);
    else mknodat(run, name, S_IFREG | 0444, 0);
    return open_mount_point(run, name);
}
