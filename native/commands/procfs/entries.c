/*
 * Part of krg-procfs: implements lookup, attributes, file contents and directory listings for the
 * cluster-wide /proc. The data comes from a "view", the agent's snapshot with one row per process or thread.
 * A `struct node` is a file system node (an inode), not a machine.
 */
#include "commands/procfs/procfs.h"

#include "base/files/text-files.h"
#include "base/system/clock.h"
#include "commands/cluster-proc/rows.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* A listing of processes, or a lookup of an unknown PID, needs a fresh view. */
static const long LIST_MAX_AGE_MS = 0;
static const long METRICS_MAX_AGE_MS = 200;
static const long ROW_MAX_AGE_MS = 2000; /* a tool reads the processes right after listing them */
static const long MAX_NUMBER = VIEW_PID_LIMIT;

/*
 * The fixed entries of a process directory, which precede the entries of view_files. A thread directory has
 * only the first THREAD_FILE_COUNT entries.
 */
static const struct {
    const char *name;
    unsigned kind, mode;
} BUILTIN_FILES[] = {
    {"stat", NODE_STAT, S_IFREG | 0444},       {"status", NODE_STATUS, S_IFREG | 0444},
    {"statm", NODE_STATM, S_IFREG | 0444},     {"comm", NODE_COMM, S_IFREG | 0444},
    {"cmdline", NODE_CMDLINE, S_IFREG | 0444}, {"node", NODE_LOCATION, S_IFREG | 0444},
    {"task", NODE_TASKS, S_IFDIR | 0555},      {"fd", NODE_DESCRIPTORS, S_IFDIR | 0500},
};
enum {
    BUILTIN_COUNT = sizeof BUILTIN_FILES / sizeof *BUILTIN_FILES,
    THREAD_FILE_COUNT = 6,
    FILE_COUNT = PART_COUNT - PART_FILES,
    FIRST_LINK = PART_LINKS - PART_FILES
};

static const struct view *fresh_view(long max_age_ms) {
    const struct view *view = live_view(max_age_ms);
    register_paths(view);
    return view;
}

/*
 * Refreshes the view for a PID that the current view lacks. A refresh queries every machine in the cluster,
 * so such refreshes are limited to a tenth of the time, across all callers.
 */
static const struct view *fresh_view_for_unknown_pid(void) {
    static long long next_ms;
    long long now = now_ms();
    if (now < next_ms) return fresh_view(ROW_MAX_AGE_MS);
    const struct view *view = fresh_view(LIST_MAX_AGE_MS);
    next_ms = now_ms() + 9 * (now_ms() - now);
    return view;
}

/* Returns NULL if the process has exited, or if the node is a file of another user's process. */
static const struct view_row *find_row(const struct view *view, struct node node) {
    uint32_t tid = node.tid == 0 || node.kind == NODE_DESCRIPTOR ? node.pid : node.tid;
    const struct view_row *row = view_find(view, node.pid, tid);
    if (row == NULL || node.kind < NODE_FILE) return row;
    return row->uid == node.owner && node.owner <= MAX_NODE_OWNER ? row : NULL;
}

static const struct view_row *row_of(struct node node) {
    return find_row(fresh_view(ROW_MAX_AGE_MS), node);
}

/* Returns the node of view_files[index] for the current owner of a process directory. */
static struct node file_node(struct node directory, unsigned index) {
    const struct view_row *row = row_of(directory);
    return (struct node){
        .pid = directory.pid, .kind = NODE_FILE + index, .owner = row == NULL ? 0 : row->uid};
}

uint32_t machine_of(struct node node) {
    const struct view_row *row = row_of(node);
    return row == NULL ? UINT32_MAX : row->node->id;
}

/*
 * Returns the part of the row that holds an optional file's contents, and first fetches a view with that part
 * if necessary. Returns NULL if the process lacks the file.
 */
static const struct slice *part_of(struct node node) {
    unsigned part = PART_FILES + node.kind - NODE_FILE;
    const struct view *view = live_view_with(part);
    register_paths(view);
    const struct view_row *row = find_row(view, node);
    return row == NULL || row->parts[part].text == NULL ? NULL : &row->parts[part];
}

static int find_shared(unsigned directory, const char *name, struct node *found) {
    long pid;
    if (directory == 0 && name[0] >= '1' && name[0] <= '9' && parse_number(name, 1, MAX_NUMBER - 1, &pid)) {
        *found = (struct node){.pid = (uint32_t)pid, .kind = NODE_DIRECTORY};
        if (row_of(*found) != NULL) return 0;
        return view_find(fresh_view_for_unknown_pid(), found->pid, found->pid) == NULL ? ENOENT : 0;
    }
    fresh_view(ROW_MAX_AGE_MS);
    *found = (struct node){.tid = find_child_path(directory, name), .kind = NODE_DIRECTORY};
    return found->tid == 0 ? ENOENT : 0;
}

static int find_file(struct node directory, const char *name, struct node *found) {
    *found = directory;
    for (unsigned i = 0; i < (directory.tid == 0 ? BUILTIN_COUNT : THREAD_FILE_COUNT); i++) {
        if (strcmp(BUILTIN_FILES[i].name, name) != 0) continue;
        found->kind = BUILTIN_FILES[i].kind;
        return row_of(directory) == NULL ? ENOENT : 0;
    }
    for (unsigned i = 0; directory.tid == 0 && i < FILE_COUNT; i++) {
        if (strcmp(view_files[i].name, name) != 0) continue;
        live_view_with(PART_FILES + i); /* may refresh the view, and so change the owner */
        *found = file_node(directory, i);
        return part_of(*found) == NULL ? ENOENT : 0;
    }
    return ENOENT;
}

int find_entry(struct node directory, const char *name, struct node *found) {
    long number;
    if (directory.kind == NODE_DIRECTORY)
        return directory.pid == 0 ? find_shared(directory.tid, name, found)
                                  : find_file(directory, name, found);
    if (!parse_number(name, 0, MAX_NUMBER - 1, &number)) return ENOENT;
    *found = (struct node){.pid = directory.pid,
                           .tid = (uint32_t)number,
                           .kind = directory.kind == NODE_TASKS ? NODE_DIRECTORY : NODE_DESCRIPTOR};
    if (found->kind == NODE_DESCRIPTOR) return 0;
    if (found->tid != found->pid) live_view_with(KIND_THREADS);
    return row_of(*found) == NULL ? ENOENT : 0;
}

static void describe_path(const struct path *path, struct fuse_attr *attributes) {
    attributes->mode = path->kind == PATH_DIRECTORY ? S_IFDIR | 0555
                       : path->kind == PATH_LINK    ? S_IFLNK | 0777
                                                    : S_IFREG | 0444;
}

int describe_node(struct node node, struct fuse_attr *attributes) {
    memset(attributes, 0, sizeof *attributes);
    attributes->ino = node_number(node);
    attributes->nlink = 1;
    attributes->blksize = 1024;
    if (node.pid == 0) {
        const struct path *path = path_at(node.tid);
        if (path == NULL) return ENOENT;
        describe_path(path, attributes);
        return 0;
    }
    const struct view_row *row = row_of(node);
    if (row == NULL) return ENOENT;
    attributes->uid = row->uid;
    attributes->gid = row->gid;
    attributes->mode = node.kind == NODE_DIRECTORY ? S_IFDIR | 0555 : S_IFLNK | 0700;
    for (unsigned i = 0; i < BUILTIN_COUNT; i++)
        if (BUILTIN_FILES[i].kind == node.kind) attributes->mode = BUILTIN_FILES[i].mode;
    if (node.kind >= NODE_FILE)
        attributes->mode = (node.kind - NODE_FILE >= FIRST_LINK ? S_IFLNK : S_IFREG) |
                           view_files[node.kind - NODE_FILE].mode;
    if (node.kind == NODE_DESCRIPTORS) live_descriptors(row, &attributes->uid, &attributes->gid);
    return 0;
}

static int read_shared(unsigned number, char *buffer, size_t size, const char **text, size_t *length) {
    const struct path *path = path_at(number);
    if (path == NULL || path->kind == PATH_DIRECTORY || path->kind == PATH_LINK)
        return path == NULL ? ENOENT : EINVAL;
    if (path->kind == PATH_FIXED) {
        *text = path->target;
        *length = strlen(path->target);
        return 0;
    }
    const char *base = path_base(path);
    if (strcmp(base, "cpuinfo") == 0 || strcmp(base, "vmstat") == 0) live_view_with(KIND_MACHINE);
    const char *name = strncmp(path->name, ".krg/", 5) == 0 ? path->name + 5 : path->name;
    bool uptime = strcmp(name, "uptime") == 0;
    const struct slice *found = view_text_at(fresh_view(uptime ? ROW_MAX_AGE_MS : METRICS_MAX_AGE_MS), name);
    if (found != NULL && uptime) {
        *text = buffer;
        /* Extrapolating avoids refreshes for pstree, which reads the file once per process. */
        *length = view_uptime(found, (double)live_age_ms() / 1000, buffer, size);
        return 0;
    }
    *text = found == NULL ? "" : found->text;
    *length = found == NULL ? 0 : found->length;
    return 0;
}

int read_node(struct node node, char *buffer, size_t size, const char **text, size_t *length) {
    if (node.pid == 0) return read_shared(node.tid, buffer, size, text, length);
    const struct view_row *row = row_of(node);
    if (row == NULL) return ESRCH;
    *text = buffer;
    if (node.kind >= NODE_FILE) {
        const struct slice *part = part_of(node);
        if (part == NULL) return ESRCH;
        *text = part->text;
        *length = part->length;
        return 0;
    }
    switch (node.kind) {
    case NODE_STAT: *length = view_stat(row, buffer, size); return 0;
    case NODE_STATM: *length = view_statm(row, buffer, size); return 0;
    case NODE_COMM: *length = view_comm(row, buffer, size); return 0;
    case NODE_CMDLINE: *length = view_cmdline(row, buffer, size); return 0;
    case NODE_LOCATION: *length = (size_t)snprintf(buffer, size, "%s\n", row->node->name); return 0;
    case NODE_STATUS: *length = view_status(row, 0, buffer, size); return 0;
    default: return EISDIR;
    }
}

/* Resolves /proc/PID/fd/NUMBER from the process's descriptor list. */
static int read_descriptor_link(const struct view_row *row, uint32_t number, uint32_t uid, char *target,
                                size_t size) {
    uint32_t owner, group;
    const struct descriptor_list *list = live_descriptors(row, &owner, &group);
    if (list == NULL) return errno;
    if (uid != 0 && uid != owner) return EACCES;
    const struct descriptor *descriptor = first_descriptor_from(list, number);
    if (descriptor == NULL || descriptor->number != number) return ENOENT;
    snprintf(target, size, "%s", descriptor->target);
    return 0;
}

int read_node_link(struct node node, uint32_t uid, char *target, size_t size) {
    if (node.pid == 0) {
        const struct path *path = path_at(node.tid);
        if (path == NULL || path->kind != PATH_LINK) return EINVAL;
        snprintf(target, size, "%s", path->target);
        return 0;
    }
    const struct view_row *row = row_of(node);
    if (row == NULL) return ENOENT;
    if (node.kind == NODE_DESCRIPTOR) return read_descriptor_link(row, node.tid, uid, target, size);
    if (node.kind < NODE_FILE + FIRST_LINK) return EINVAL;
    if (uid != 0 && uid != row->uid) return EACCES;
    const struct slice *part = part_of(node);
    if (part == NULL) return ENOENT;
    snprintf(target, size, "%.*s", (int)part->length, part->text);
    return 0;
}

/*
 * Directory listings. A cookie marks the position of the next entry, even if the view changes between calls.
 */

static const long CONTINUED_LIST_MAX_AGE_MS = 5000; /* for a listing that is in progress */

/*
 * Returns the next entry of a directory that belongs to no process. System-wide files and directories come
 * first, with their index in the table of register_paths() as the cookie. In the root directory, processes
 * follow, with MAX_PATHS + PID as the cookie.
 */
static bool next_shared(unsigned directory, uint64_t *cookie, char *name, size_t size, struct node *found) {
    const struct view *view = live_view(*cookie == 0 ? LIST_MAX_AGE_MS : CONTINUED_LIST_MAX_AGE_MS);
    register_paths(view);
    for (uint64_t i = *cookie + 1; i < path_count(); i++) {
        const struct path *path = path_at((unsigned)i);
        if (path->parent != directory) continue;
        *cookie = i;
        snprintf(name, size, "%s", path_base(path));
        *found = (struct node){.tid = (uint32_t)i, .kind = NODE_DIRECTORY};
        return true;
    }
    if (directory != 0) return false;
    uint32_t after = *cookie > MAX_PATHS ? (uint32_t)(*cookie - MAX_PATHS) : 0;
    size_t position = view_lower_bound(view, after + 1);
    if (position >= view->row_count) return false;
    *found = (struct node){.pid = view->rows[position].tgid, .kind = NODE_DIRECTORY};
    *cookie = MAX_PATHS + (uint64_t)found->pid;
    snprintf(name, size, "%u", found->pid);
    return true;
}

static bool next_thread(struct node directory, uint64_t *cookie, char *name, size_t size,
                        struct node *found) {
    const struct view *view = live_view_with(KIND_THREADS);
    size_t first = view_lower_bound(view, directory.pid);
    if (first + *cookie >= view->row_count || view->rows[first + *cookie].tgid != directory.pid) return false;
    *found =
        (struct node){.pid = directory.pid, .tid = view->rows[first + *cookie].pid, .kind = NODE_DIRECTORY};
    snprintf(name, size, "%u", found->tid);
    ++*cookie;
    return true;
}

static bool next_descriptor(struct node directory, uint64_t *cookie, char *name, size_t size,
                            struct node *found) {
    uint32_t uid, gid;
    const struct view *view = live_view(CONTINUED_LIST_MAX_AGE_MS);
    const struct view_row *row = view_find(view, directory.pid, directory.pid);
    const struct descriptor_list *list = row == NULL ? NULL : live_descriptors(row, &uid, &gid);
    const struct descriptor *descriptor = list == NULL ? NULL : first_descriptor_from(list, *cookie);
    if (descriptor == NULL) return false;
    *found = (struct node){.pid = directory.pid, .tid = descriptor->number, .kind = NODE_DESCRIPTOR};
    snprintf(name, size, "%u", found->tid);
    *cookie = descriptor->number + 1;
    return true;
}

/*
 * Lists every possible file name. Whether a file exists for this particular process is checked when the file
 * is looked up.
 */
static bool next_file(struct node directory, uint64_t *cookie, char *name, size_t size, struct node *found) {
    uint64_t builtin_count = directory.tid == 0 ? BUILTIN_COUNT : THREAD_FILE_COUNT,
             file_count = directory.tid == 0 ? PART_COUNT - PART_FILES : 0;
    if (*cookie >= builtin_count + file_count) return false;
    uint64_t i = (*cookie)++;
    snprintf(name, size, "%s",
             i < builtin_count ? BUILTIN_FILES[i].name : view_files[i - builtin_count].name);
    *found = directory;
    if (i < builtin_count) found->kind = BUILTIN_FILES[i].kind;
    else *found = file_node(directory, (unsigned)(i - builtin_count));
    return true;
}

int check_listing(struct node directory) {
    uint32_t uid, gid;
    if (directory.kind != NODE_DESCRIPTORS) return 0;
    const struct view_row *row =
        view_find(live_view(CONTINUED_LIST_MAX_AGE_MS), directory.pid, directory.pid);
    return row == NULL || live_descriptors(row, &uid, &gid) != NULL ? 0 : errno;
}

bool next_entry(struct node directory, uint64_t *cookie, char *name, size_t size, struct node *found) {
    if (directory.kind == NODE_TASKS) return next_thread(directory, cookie, name, size, found);
    if (directory.kind == NODE_DESCRIPTORS) return next_descriptor(directory, cookie, name, size, found);
    return directory.pid == 0 ? next_shared(directory.tid, cookie, name, size, found)
                              : next_file(directory, cookie, name, size, found);
}
