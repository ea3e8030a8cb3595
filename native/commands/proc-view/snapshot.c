/*
 * Part of krg-proc-view: decodes the agent's view of the cluster's processes, and writes the view as a
 * snapshot of /proc for the tool that this process executes.
 */
#include "commands/proc-view/view.h"

#include "base/system/errors.h"
#include "commands/cluster-proc/encoded-owner.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The next call overwrites the result. */
static const struct view *decode(struct encoded_view encoded) {
    static struct view view;
    if (!view_parse(&view, encoded.bytes, encoded.size))
        die(EXIT_REFUSED, "the agent on this node runs a different version of krg; restart krgd");
    for (const struct view_node *node = view.nodes; node < view.nodes + view.node_count; node++)
        if (node->unresponsive)
            warn("node %s did not respond; its last known processes are marked as stale", node->name);
    return &view;
}

/* Errors are ignored: the entry may not exist. */
static void set_owner(int directory, const char *path, const struct view_row *owner) {
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int entry = (int)syscall(SYS_openat2, directory, path, &how, sizeof how);
    if (entry < 0) return;
    const struct timespec times[] = {encode_owner(owner->uid, owner->gid), {.tv_nsec = UTIME_OMIT}};
    if (geteuid() == 0) fchownat(entry, "", owner->uid, owner->gid, AT_EMPTY_PATH);
    else utimensat(entry, ".", times, 0);
    close(entry);
}

/* ps takes the owner of a process from the process's directory. */
static void set_owners(int directory, const struct view_row *row, bool has_threads) {
    char path[48];
    snprintf(path, sizeof path, "%u", row->pid);
    if (row->pid == row->tgid) set_owner(directory, path, row);
    snprintf(path, sizeof path, "%u/task/%u", row->tgid, row->pid);
    if (has_threads) set_owner(directory, path, row);
}

void write_snapshot(struct encoded_view encoded, int directory, const struct view_self *self,
                    struct tree_options options) {
    const struct view *view = decode(encoded);
    const mode_t user_mask = umask(022);
    if (fchmod(directory, 0755) != 0 || write_fixed_entries(directory) != 0 ||
        write_tree(directory, view, self, options) != 0)
        die(EXIT_REFUSED, "cannot write the /proc snapshot: %m");
    umask(user_mask);
    for (size_t i = 0; i < view->row_count; i++) set_owners(directory, &view->rows[i], options.threads);
}

size_t inspect_nodes(struct encoded_view encoded) {
    const struct view *view = decode(encoded);
    size_t longest = 0;
    for (const struct view_node *node = view->nodes; node < view->nodes + view->node_count; node++)
        if (strlen(node->name) > longest) longest = strlen(node->name);
    return longest;
}
