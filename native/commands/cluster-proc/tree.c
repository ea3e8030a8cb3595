/*
 * Writes a view (the agent's snapshot of all processes in the cluster) as a directory tree in the layout of
 * /proc. krg-proc-view uses the tree for tools that read /proc only once, such as ps.
 *
 * Every path consists of fixed names, numbers, and names that rows.c has validated.
 */
#include "commands/cluster-proc/tree.h"

#include "commands/cluster-proc/rows.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * The node's real /proc is mounted at .krg/real. `self` must point there, because only the real /proc
 * resolves `self` to the reading process.
 */
const struct view_link view_links[] = {
    {"self", ".krg/real/self"},
    {"thread-self", ".krg/real/thread-self"},
    {"mounts", "self/mounts"},
    {"net", "self/net"},
    {"tty", ".krg/real/tty"},
    {"version", ".krg/real/version"},
    {"filesystems", ".krg/real/filesystems"},
    {"devices", ".krg/real/devices"},
    {"swaps", ".krg/real/swaps"},
    {"partitions", ".krg/real/partitions"},
    {"diskstats", ".krg/real/diskstats"},
    {"cmdline", ".krg/real/cmdline"},
    {"modules", ".krg/real/modules"},
    {"sys/kernel/osrelease", "../../.krg/real/sys/kernel/osrelease"},
    {"sys/kernel/ostype", "../../.krg/real/sys/kernel/ostype"},
    {"sys/kernel/version", "../../.krg/real/sys/kernel/version"},
    {"sys/kernel/hostname", "../../.krg/real/sys/kernel/hostname"},
    {"sys/kernel/domainname", "../../.krg/real/sys/kernel/domainname"},
    {"sys/vm", "../.krg/real/sys/vm"},
    {NULL, NULL},
};

const char VIEW_PID_MAX[] = "268435456\n";

static int write_file(int directory, const char *path, unsigned mode, const char *text, size_t length) {
    int fd = openat(directory, path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, mode);
    if (fd < 0) return -1;
    ssize_t count = length == 0 ? 0 : write(fd, text, length);
    close(fd);
    return count == (ssize_t)length ? 0 : -1;
}

static size_t join_arguments(char **args, char *text, size_t size) {
    size_t length = 0;
    for (; *args != NULL && length + strlen(*args) + 1 < size; args++) {
        strcpy(text + length, *args);
        length += strlen(*args) + 1;
    }
    return length;
}

/*
 * Formats the stat line of the calling process with the tool's name and state R. By the time the file is
 * read, this process has executed the tool and is running.
 */
static size_t format_self_stat(const struct view_row *row, const struct view_self *self, char *text,
                               size_t size) {
    struct view_row patched = *row;
    char head[MAX_STAT_PART_BYTES + 64]; /* with space for the new PID, name and state */
    const struct slice *old = &row->parts[PART_HEAD];
    const char *close = memrchr(old->text, ')', old->length);
    if (close == NULL || (size_t)(close - old->text) + 3 > old->length) return view_stat(row, text, size);
    const char *rest = close + 3;
    int length = snprintf(head, sizeof head, "%u (%.15s) R%.*s", row->pid, self->name,
                          (int)(old->text + old->length - rest), rest);
    patched.parts[PART_HEAD] = (struct slice){head, (uint32_t)length};
    return view_stat(&patched, text, size);
}

/*
 * The directory of one process or thread while it is being filled. The first `length` characters of `path`
 * are the directory's path relative to `directory`, including a trailing slash.
 */
struct process_dir {
    int directory;
    char path[96];
    size_t length;
};

static int write_entry(struct process_dir *dir, const char *name, unsigned mode, const char *text,
                       size_t length) {
    strcpy(dir->path + dir->length, name);
    if ((mode & 0111) != 0) {
        char target[4096];
        if (copy_slice((struct slice){text, (uint32_t)length}, target, sizeof target) == 0 || *target == '\0')
            return 0;
        return symlinkat(target, dir->directory, dir->path);
    }
    return write_file(dir->directory, dir->path, mode, text, length);
}

static int write_files(struct process_dir *dir, const struct view_row *row, const struct view_self *self,
                       struct tree_options options) {
    static char text[131072];
    bool is_self = row->pid == self->pid;
    dir->path[dir->length] = '\0';
    if (mkdirat(dir->directory, dir->path, 0755) != 0) return -1;
    if (write_entry(dir, "stat", 0444, text,
                    is_self ? format_self_stat(row, self, text, sizeof text)
                            : view_stat(row, text, sizeof text)) != 0)
        return -1;
    if (write_entry(dir, "status", 0444, text, view_status(row, is_self ? 'R' : 0, text, sizeof text)) != 0)
        return -1;
    if (write_entry(dir, "cmdline", 0444, text,
                    is_self ? join_arguments(self->command, text, sizeof text)
                            : view_cmdline(row, text, sizeof text)) != 0)
        return -1;
    if (options.memory && write_entry(dir, "statm", 0444, text, view_statm(row, text, sizeof text)) != 0)
        return -1;
    if (options.memory && write_entry(dir, "comm", 0444, text, view_comm(row, text, sizeof text)) != 0)
        return -1;
    for (unsigned i = PART_FILES; i < PART_COUNT; i++)
        if (row->parts[i].text != NULL &&
            write_entry(dir, view_files[i - PART_FILES].name, view_files[i - PART_FILES].mode,
                        row->parts[i].text, row->parts[i].length) != 0)
            return -1;
    return 0;
}

static int write_process(int directory, const struct view_row *row, const struct view_self *self,
                         struct tree_options options) {
    struct process_dir dir = {.directory = directory};
    dir.length = (size_t)snprintf(dir.path, sizeof dir.path, "%u/", row->pid);
    return write_files(&dir, row, self, options);
}

/* Writes PID/task for the process whose first row is `first`, including the main thread. */
static int write_threads(int directory, const struct view *view, size_t first, const struct view_self *self) {
    struct process_dir dir = {.directory = directory};
    uint32_t pid = view->rows[first].pid;
    snprintf(dir.path, sizeof dir.path, "%u/task", pid);
    if (mkdirat(directory, dir.path, 0755) != 0) return -1;
    size_t end = first;
    while (end < view->row_count && view->rows[end].tgid == pid) end++;
    while (end-- > first) {
        dir.length = (size_t)snprintf(dir.path, sizeof dir.path, "%u/task/%u/", pid, view->rows[end].pid);
        struct view_row row = view->rows[end];
        memset(row.parts + PART_FILES, 0, (PART_COUNT - PART_FILES) * sizeof *row.parts);
        if (write_files(&dir, &row, self, (struct tree_options){.memory = false}) != 0) return -1;
    }
    return 0;
}

static int write_processes(int directory, const struct view *view, const struct view_self *self,
                           struct tree_options options) {
    /*
     * Write in descending PID order. tmpfs lists the newest entry first, and ps prints processes in directory
     * order.
     */
    for (size_t i = view->row_count; i-- > 0;) {
        if (view->rows[i].pid != view->rows[i].tgid) continue;
        if (write_process(directory, &view->rows[i], self, options) != 0) return -1;
        if (options.threads && write_threads(directory, view, i, self) != 0) return -1;
    }
    return 0;
}

static void make_parent_dirs(int directory, const char *path) {
    char parent_path[512];
    for (const char *slash = strchr(path, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        snprintf(parent_path, sizeof parent_path, "%.*s", (int)(slash - path), path);
        mkdirat(directory, parent_path, 0755);
    }
}

static int write_texts(int directory, const struct view *view, bool local) {
    for (size_t i = 0; i < view->text_count; i++) {
        char path[300];
        const struct view_text *entry = &view->texts[i];
        copy_slice(entry->path, path, sizeof path);
        bool is_local = strncmp(path, "local/", 6) == 0;
        if (is_local && !local) continue;
        const char *relative_path = is_local ? path + 6 : path;
        make_parent_dirs(directory, relative_path);
        /* The file is writable, because a local file replaces the cluster's total. */
        if (write_file(directory, relative_path, 0644, entry->text.text, entry->text.length) != 0) return -1;
    }
    return 0;
}

int write_fixed_entries(int directory) {
    for (const struct view_link *link = view_links; link->path != NULL; link++) {
        make_parent_dirs(directory, link->path);
        if (symlinkat(link->target, directory, link->path) != 0) return -1;
    }
    return write_file(directory, "sys/kernel/pid_max", 0444, VIEW_PID_MAX, strlen(VIEW_PID_MAX));
}

int write_tree(int directory, const struct view *view, const struct view_self *self,
               struct tree_options options) {
    if (write_texts(directory, view, options.local) != 0) return -1;
    return write_processes(directory, view, self, options);
}
