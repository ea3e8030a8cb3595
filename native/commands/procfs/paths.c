/*
 * Part of krg-procfs: the table of paths in the cluster-wide /proc that belong to no process. These paths are
 * system-wide files such as meminfo, symbolic links, and their parent directories. A view is a snapshot of
 * the cluster-wide /proc that krg-procfs fetches from the agent.
 */
#include "commands/procfs/procfs.h"

#include "commands/cluster-proc/tree.h"

#include <stdio.h>
#include <string.h>

static struct path paths[MAX_PATHS];
static unsigned count;

static unsigned find_path(const char *name) {
    for (unsigned i = 0; i < count; i++)
        if (strcmp(paths[i].name, name) == 0) return i;
    return MAX_PATHS;
}

static unsigned add_path(const char *name, enum path_kind kind, const char *target) {
    unsigned existing = find_path(name), parent = 0;
    char parent_name[300];
    if (existing != MAX_PATHS || count == MAX_PATHS) return existing;
    const char *slash = strrchr(name, '/');
    if (slash != NULL) {
        snprintf(parent_name, sizeof parent_name, "%.*s", (int)(slash - name), name);
        parent = add_path(parent_name, PATH_DIRECTORY, NULL);
    }
    if (count == MAX_PATHS) return MAX_PATHS;
    struct path *path = &paths[count];
    snprintf(path->name, sizeof path->name, "%s", name);
    path->parent = parent;
    path->kind = kind;
    path->target = target;
    return count++;
}

static void register_fixed_paths(void) {
    add_path("", PATH_DIRECTORY, NULL);
    add_path(".krg/real", PATH_DIRECTORY, NULL);
    add_path(".krg/settings", PATH_DIRECTORY, NULL); /* mount point for commands/proc-view/settings.c */
    for (const struct view_link *link = view_links; link->path != NULL; link++)
        add_path(link->path, PATH_LINK, link->target);
    add_path("sys/kernel/pid_max", PATH_FIXED, VIEW_PID_MAX);
    /* The agent includes these files in a view only on request, so they must be registered in advance. */
    static const char *const on_demand[] = {"cpuinfo", "vmstat", ".krg/local/cpuinfo", ".krg/local/vmstat"};
    for (size_t i = 0; i < sizeof on_demand / sizeof *on_demand; i++) add_path(on_demand[i], PATH_TEXT, NULL);
}

void register_paths(const struct view *view) {
    if (count == 0) register_fixed_paths();
    for (size_t i = 0; i < view->text_count; i++) {
        char name[300];
        const struct slice *path = &view->texts[i].path;
        bool local = path->length > 6 && memcmp(path->text, "local/", 6) == 0;
        snprintf(name, sizeof name, "%s%.*s", local ? ".krg/" : "", (int)path->length, path->text);
        add_path(name, PATH_TEXT, NULL);
    }
}

unsigned path_count(void) {
    return count;
}

const struct path *path_at(unsigned number) {
    if (count == 0) register_fixed_paths(); /* the kernel accesses the root before any view is fetched */
    return number < count ? &paths[number] : NULL;
}

const char *path_base(const struct path *path) {
    const char *slash = strrchr(path->name, '/');
    return slash == NULL ? path->name : slash + 1;
}

unsigned find_child_path(unsigned directory, const char *name) {
    for (unsigned i = 1; i < count; i++)
        if (paths[i].parent == directory && strcmp(path_base(&paths[i]), name) == 0) return i;
    return 0;
}
