/*
 * Part of krg-proc-view: decodes a view, which contains data from other nodes, in a confined child process.
 * The parent keeps the user's credentials for the tool that it executes, and never looks into the view.
 *
 * The child has no descriptors and no capabilities, and runs under an allowlist. Root's child also gives up
 * uid 0. To write a snapshot, the child has the snapshot's file system as its root directory, so no path can
 * lead anywhere else.
 */
#include "proc-view/view.h"

#include "cluster-proc/encoded-owner.h"
#include "lib/errors.h"
#include "lib/exempt-mounts.h"
#include "lib/privileges.h"
#include "lib/syscall-filter.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MIN_ROW_BYTES = 32, MESSAGE_BYTES = 256, NAME_BYTES = 64 };

struct snapshot {
    int directory;
    const struct view_self *self;
    struct tree_options options;
};

/* The owner of the directory of a process or thread. */
struct owner {
    uint32_t pid, tgid, uid, gid;
};

/* The child's results, in shared memory. The parent trusts none of the values. */
struct report {
    uint8_t is_complete, longest_name, unresponsive_count;
    char error[MESSAGE_BYTES];
    char unresponsive[UINT8_MAX][NAME_BYTES];
    size_t owner_count;
    struct owner owners[];
};

static size_t max_owners(struct encoded_view view) {
    return view.size / MIN_ROW_BYTES;
}

/* ---- the child ---- */

static bool confine(const struct snapshot *snapshot) {
    static const struct syscall_rule WRITER_RULES[] = {ALLOW(openat), ALLOW(mkdirat), ALLOW(symlinkat)};
    static const struct user DECODER = {.uid = CLUSTER_PROC_UID, .gid = CLUSTER_PROC_UID};
    if (snapshot != NULL && (fchdir(snapshot->directory) != 0 || exempt_chroot(".") != 0))
        return fail("cannot enter the snapshot: %m");
    if (close_range(0, ~0U, 0) != 0 ||
        !(geteuid() == 0 ? switch_credentials(&DECODER, 0) : keep_capabilities(0)))
        return fail("cannot drop privileges: %m");
    return snapshot != NULL ? ALLOW_ONLY_SYSCALLS(WRITER_RULES) : allow_only_syscalls(NULL, 0);
}

static void report_nodes(const struct view *view, struct report *report) {
    for (const struct view_node *node = view->nodes; node < view->nodes + view->node_count; node++) {
        if (strlen(node->name) > report->longest_name) report->longest_name = (uint8_t)strlen(node->name);
        if (node->unresponsive)
            memcpy(report->unresponsive[report->unresponsive_count++], node->name, NAME_BYTES);
    }
}

static bool decode(struct encoded_view encoded, const struct snapshot *snapshot, struct report *report) {
    static struct view view;
    if (!confine(snapshot)) return false;
    if (!view_parse(&view, encoded.bytes, encoded.size))
        return fail("the agent on this node runs a different version of krg; restart krgd");
    report_nodes(&view, report);
    if (snapshot == NULL) return true;
    for (const struct view_row *row = view.rows; report->owner_count < view.row_count; row++)
        report->owners[report->owner_count++] = (struct owner){row->pid, row->tgid, row->uid, row->gid};
    return write_tree(AT_FDCWD, &view, snapshot->self, snapshot->options) == 0 ||
           fail("cannot write the /proc snapshot: %m");
}

/* ---- the parent ---- */

static const char *make_printable(char *text, size_t size) {
    text[size - 1] = '\0';
    for (char *at = text; *at != '\0'; at++)
        if (!isprint((unsigned char)*at)) *at = '?';
    return text;
}

/* Runs the child to its end. The report stays mapped until this process executes the tool. */
static const struct report *run_decoder(struct encoded_view view, const struct snapshot *snapshot) {
    struct report *report = mmap(NULL, sizeof *report + max_owners(view) * sizeof *report->owners,
                                 PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    pid_t child = report == MAP_FAILED ? -1 : fork();
    if (child < 0) die(EXIT_REFUSED, "cannot start a process to decode the process list: %m");
    if (child == 0) {
        report->is_complete = decode(view, snapshot, report);
        snprintf(report->error, sizeof report->error, "%s", failure());
        _exit(0);
    }
    while (waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
    if (!report->is_complete && *report->error == '\0')
        die(EXIT_REFUSED, "the process that decodes the process list was killed; see the kernel's log");
    if (!report->is_complete) die(EXIT_REFUSED, "%s", make_printable(report->error, sizeof report->error));
    for (unsigned i = 0; i < report->unresponsive_count; i++)
        warn("node %s did not respond; its last known processes are marked as stale",
             make_printable(report->unresponsive[i], NAME_BYTES));
    return report;
}

/* Errors are ignored: the entry may not exist. */
static void set_owner(int directory, const char *path, const struct owner *owner) {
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
static void set_owners(const struct snapshot *snapshot, const struct owner *owner) {
    char path[48];
    snprintf(path, sizeof path, "%u", owner->pid);
    if (owner->pid == owner->tgid) set_owner(snapshot->directory, path, owner);
    snprintf(path, sizeof path, "%u/task/%u", owner->tgid, owner->pid);
    if (snapshot->options.threads) set_owner(snapshot->directory, path, owner);
}

void write_snapshot(struct encoded_view view, int directory, const struct view_self *self,
                    struct tree_options options) {
    const struct snapshot snapshot = {directory, self, options};
    mode_t user_mask = umask(022);
    if (write_fixed_entries(directory) != 0 || fchmod(directory, 0755) != 0 ||
        (geteuid() == 0 && fchown(directory, CLUSTER_PROC_UID, CLUSTER_PROC_UID) != 0))
        die(EXIT_REFUSED, "cannot write the /proc snapshot: %m");
    const struct report *report = run_decoder(view, &snapshot);
    umask(user_mask);
    for (size_t i = 0; i < report->owner_count && i < max_owners(view); i++)
        set_owners(&snapshot, &report->owners[i]);
}

size_t inspect_nodes(struct encoded_view view) {
    return run_decoder(view, NULL)->longest_name;
}
