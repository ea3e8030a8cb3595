/*
 * Inspects the guest (a migrated process tree) through /proc and its cgroups, and copies descriptors from its
 * processes. Used by the shim's monitor (monitor.h), the guest's parent on the remote node.
 */
#include "guests/shim/guest-proc.h"

#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/system/linux-calls.h"
#include "guests/shim/stand-in.h"

#include <dirent.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static const int MAX_ANCESTOR_DEPTH = 4096;

bool read_process_owner(uint32_t pid, uid_t *user, gid_t *group) {
    char text[4096];
    if (read_proc((pid_t)pid, "status", text, sizeof text) <= 0) return false;
    const char *users = strstr(text, "\nUid:"), *groups = strstr(text, "\nGid:");
    return users != NULL && groups != NULL && sscanf(users, "\nUid: %*u %u", user) == 1 &&
           sscanf(groups, "\nGid: %*u %u", group) == 1;
}

bool is_descendant(uint32_t pid, uint32_t ancestor) {
    char text[4096];
    for (int i = 0; i < MAX_ANCESTOR_DEPTH && pid > 1; i++) {
        if (pid == ancestor) return true;
        if (read_proc((pid_t)pid, "status", text, sizeof text) <= 0) return false;
        const char *parent = strstr(text, "\nPPid:");
        if (parent == NULL || sscanf(parent, "\nPPid: %u", &pid) != 1) return false;
    }
    return false;
}

/* Returns the number of a descriptor of `pid` that refers to the socket `inode`, or -1. */
static int find_socket(uint32_t pid, ino_t inode) {
    char path[64], name[336];
    int found = -1;
    snprintf(path, sizeof path, "/proc/%u/fd", pid);
    DIR *directory = opendir(path);
    if (directory == NULL) return -1;
    for (struct dirent *entry; found < 0 && (entry = readdir(directory)) != NULL;) {
        struct stat status;
        snprintf(name, sizeof name, "%s/%s", path, entry->d_name);
        if (entry->d_name[0] == '.' || stat(name, &status) != 0) continue;
        if (S_ISSOCK(status.st_mode) && status.st_ino == inode) found = atoi(entry->d_name);
    }
    closedir(directory);
    return found;
}

int copy_descriptor(const struct plan *plan, uint32_t pid, int number) {
    if (number < 0) return -1;
    int pidfd = pidfd_open((pid_t)pid);
    if (pidfd < 0) return -1;
    int fd = is_guest_process(plan, pid) ? pidfd_getfd(pidfd, number) : -1;
    close(pidfd);
    return fd;
}

int copy_guest_socket(const struct plan *plan, ino_t inode) {
    int fd = copy_descriptor(plan, plan->root, find_socket(plan->root, inode));
    for (int i = 0; fd < 0 && i < plan->pid_count; i++)
        fd = copy_descriptor(plan, plan->pids[i], find_socket(plan->pids[i], inode));
    return fd;
}

/* Enumeration of the guest's current threads, including those of processes forked on this node. */

typedef bool thread_visitor(void *context, const struct thread *thread);

static bool visit_process(pid_t process, thread_visitor *visit, void *context) {
    char path[64];
    bool found = false;
    snprintf(path, sizeof path, "/proc/%d/task", process);
    DIR *directory = opendir(path);
    if (directory == NULL) return false;
    for (struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
        struct thread thread = {.process = process, .id = atoi(entry->d_name)};
        if (thread.id > 0) found = visit(context, &thread);
    }
    closedir(directory);
    return found;
}

static bool visit_cgroup(const char *path, thread_visitor *visit, void *context) {
    FILE *list = fopen(path, "re");
    bool found = false;
    if (list == NULL) return false;
    for (int process; !found && fscanf(list, "%d", &process) == 1;)
        if (process > 0) found = visit_process(process, visit, context);
    fclose(list);
    return found;
}

/*
 * An iterator over the guest's cgroups. The guest has one cgroup for each set of krg capabilities, and all
 * are siblings of the cgroup in which CRIU was started.
 */
struct cgroups {
    char guest_path[PATH_MAX];
    DIR *directory; /* NULL if the guest has no cgroups */
};

static struct cgroups open_cgroups(const struct plan *plan) {
    struct cgroups cgroups = {.directory = NULL};
    const char *end = plan->cgroup == NULL ? NULL : strrchr(plan->cgroup, '/');
    if (end == NULL) return cgroups;
    snprintf(cgroups.guest_path, sizeof cgroups.guest_path, "%.*s", (int)(end - plan->cgroup), plan->cgroup);
    cgroups.directory = opendir(cgroups.guest_path);
    return cgroups;
}

/*
 * Stores the path of `file` in the next cgroup. After the last cgroup, closes the iterator and returns false.
 */
static bool next_cgroup(struct cgroups *cgroups, const char *file, char *path, size_t size) {
    struct dirent *entry;
    do entry = cgroups->directory == NULL ? NULL : readdir(cgroups->directory);
    while (entry != NULL && (entry->d_type != DT_DIR || entry->d_name[0] == '.'));
    if (entry != NULL) snprintf(path, size, "%s/%s/%s", cgroups->guest_path, entry->d_name, file);
    else if (cgroups->directory != NULL) closedir(cgroups->directory);
    return entry != NULL;
}

bool visit_threads(const struct plan *plan, thread_visitor *visit, void *context) {
    char path[PATH_MAX + 300];
    if (plan->cgroup == NULL) return visit_process((pid_t)plan->root, visit, context);
    bool found = false;
    for (struct cgroups cgroups = open_cgroups(plan);
         next_cgroup(&cgroups, "cgroup.procs", path, sizeof path);)
        found = found || visit_cgroup(path, visit, context);
    return found;
}

bool has_guest_processes(const struct plan *plan) {
    char path[PATH_MAX + 300], text[16];
    if (plan->cgroup == NULL) return true;
    bool found = false;
    for (struct cgroups cgroups = open_cgroups(plan);
         next_cgroup(&cgroups, "cgroup.procs", path, sizeof path);)
        found = found || read_text(path, text, sizeof text) > 0;
    return found;
}

static bool is_listed(const char *path, uint32_t pid) {
    FILE *list = fopen(path, "re");
    bool found = false;
    if (list == NULL) return false;
    for (uint32_t listed; !found && fscanf(list, "%u", &listed) == 1;) found = listed == pid;
    fclose(list);
    return found;
}

/*
 * cgroup.procs omits a process that is exiting, but /proc still names its cgroup, relative to the mount
 * point. The last component of the name encodes capabilities.
 */
static bool names_guest_cgroup(const struct plan *plan, uint32_t pid) {
    char text[4096];
    const char *plan_end = plan->cgroup == NULL ? NULL : strrchr(plan->cgroup, '/');
    if (plan_end == NULL || read_proc((pid_t)pid, "cgroup", text, sizeof text) <= 0) return false;
    const char *line = strncmp(text, "0::", 3) == 0 ? text : strstr(text, "\n0::");
    const char *name = line == NULL ? NULL : strchr(line, '/');
    if (name == NULL) return false;
    const size_t length = (size_t)(strrchr(name, '/') - name);
    return memmem(name, length, "/guests/", strlen("/guests/")) != NULL &&
           length <= (size_t)(plan_end - plan->cgroup) && memcmp(plan_end - length, name, length) == 0;
}

bool is_guest_process(const struct plan *plan, uint32_t pid) {
    char path[PATH_MAX + 300];
    /* cgroup.procs shows a process of another PID namespace as 0. */
    if (pid <= 1 || pid > INT32_MAX || pid == (uint32_t)getpid()) return false;
    if (stand_in_pid() == 0 && is_descendant(pid, (uint32_t)getpid())) return true;
    if (stand_in_pid() > 0 &&
        ((is_descendant(pid, plan->root) && is_root_alive()) || names_guest_cgroup(plan, pid)))
        return true;
    bool found = false;
    for (struct cgroups cgroups = open_cgroups(plan);
         next_cgroup(&cgroups, "cgroup.procs", path, sizeof path);)
        found = found || is_listed(path, pid);
    return found;
}

void write_to_cgroups(const struct plan *plan, const char *file, const char *text) {
    char path[PATH_MAX + 300];
    for (struct cgroups cgroups = open_cgroups(plan); next_cgroup(&cgroups, file, path, sizeof path);)
        write_text(path, text);
}

static char process_state(pid_t process) {
    char text[512];
    const char *state = read_stat(process, text, sizeof text);
    return state == NULL ? '\0' : *state;
}

bool is_zombie(pid_t process) {
    return process_state(process) == 'Z';
}

bool is_killed(pid_t process) {
    char text[4096];
    /* The kernel never removes SIGKILL from the set of signals that are pending for the whole process. */
    const char *field =
        read_proc(process, "status", text, sizeof text) > 0 ? strstr(text, "\nShdPnd:") : NULL;
    return field != NULL && (strtoull(field + strlen("\nShdPnd:"), NULL, 16) >> (SIGKILL - 1) & 1) != 0;
}

bool is_stopped(pid_t process) {
    char state = process_state(process);
    return state == 'T' || state == 't';
}
