/*
 * Attributes FUSE requests that change files to a process tree (a set of processes that migrated
 * together). Runs in `krg-homefs remote`. The file server on the home node needs the attribution to roll back
 * one tree's file changes when the tree restarts from a checkpoint.
 */
#include "sandbox/homefs/remote/request-origin.h"

#include "base/files/text-files.h"
#include "base/system/clock.h"
#include "sandbox/common/guest-cgroup.h"
#include "sandbox/homefs/common/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Ends the cgroup name of the orphans that a checkpoint has omitted (OMITTED_SUFFIX in cgroups.ts). */
static const char OMITTED_CGROUP_SUFFIX[] = ".omitted\n";
/* How long a thread's result is cached. Short, so that a thread ID is not reused meanwhile. */
static const long long CACHE_TTL_US = 20000;

enum { MAX_DEPTH = 64 }; /* maximum number of ancestors to follow */

static bool changes_files(const struct fuse_in_header *in) {
    switch (in->opcode) {
    case FUSE_OPEN:
        return (((const struct fuse_open_in *)(const void *)(in + 1))->flags & (O_ACCMODE | O_TRUNC)) != 0;
    case FUSE_SETATTR:
    case FUSE_FALLOCATE:
    case FUSE_COPY_FILE_RANGE:
    case FUSE_TMPFILE: return true;
    default: return has_trailing_attributes(in->opcode);
    }
}

static uint32_t read_cgroup_tree_pid(uint32_t thread) {
    char path[40], text[8192], *end;
    snprintf(path, sizeof path, "/proc/%u/cgroup", thread);
    if (read_text(path, text, sizeof text) < 0) return UNKNOWN_TREE;
    const char *name = strstr(text, GUEST_CGROUP_PREFIX);
    if (name == NULL || strstr(name, OMITTED_CGROUP_SUFFIX) != NULL) return NO_TREE;
    name += strlen(GUEST_CGROUP_PREFIX);
    /* Skip the cgroups whose names start with "@", which exist only to share resource limits among trees. */
    while (name[0] == '@' && strchr(name, '/') != NULL) name = strchr(name, '/') + 1;
    uint32_t pid = (uint32_t)strtoul(name, &end, 10);
    /*
     * Processes that a tree left behind when it exited or migrated on have a negative generation. They belong
     * to no checkpoint.
     */
    return end[0] == '.' && end[1] != '-' ? pid : NO_TREE;
}

/*
 * Follows the thread's ancestors up to the tree's root process or to a child of init, and returns that
 * process's PID. Returns 0 if one of the ancestors has just exited.
 */
static uint32_t find_top_ancestor(uint32_t thread, uint32_t tree_pid) {
    char path[40], text[512];
    for (int depth = 0; depth < MAX_DEPTH; depth++) {
        snprintf(path, sizeof path, "/proc/%u/status", thread);
        if (read_text(path, text, sizeof text) < 0) return 0;
        const char *tgid_line = strstr(text, "\nTgid:"), *ppid_line = strstr(text, "\nPPid:");
        if (tgid_line == NULL || ppid_line == NULL) return 0;
        uint32_t pid = (uint32_t)strtoul(tgid_line + 6, NULL, 10);
        thread = (uint32_t)strtoul(ppid_line + 6, NULL, 10);
        if (pid == tree_pid || thread <= 1) return pid;
        if (thread == tree_pid) return tree_pid;
    }
    return tree_pid;
}

uint32_t find_tree_pid(uint32_t thread) {
    uint32_t tree_pid = read_cgroup_tree_pid(thread);
    if (tree_pid == NO_TREE || tree_pid == UNKNOWN_TREE || tree_pid == thread) return tree_pid;
    uint32_t top = find_top_ancestor(thread, tree_pid) ?: find_top_ancestor(thread, tree_pid);
    return top == tree_pid || (top != 0 && read_cgroup_tree_pid(top) != tree_pid) ? tree_pid
                                                                                  : tree_pid | ORPHAN_BIT;
}

uint32_t request_tree_pid(const struct fuse_in_header *in) {
    static uint32_t thread, tree_pid;
    static long long read_us;
    if (in->pid == 0 || !changes_files(in)) return NO_TREE;
    if (in->pid != thread || now_us() - read_us > CACHE_TTL_US) {
        thread = in->pid;
        tree_pid = find_tree_pid(thread);
        read_us = now_us();
    }
    return tree_pid;
}

bool is_unchecked_truncation(const struct fuse_in_header *in) {
    static char text[1 << 20]; /* a list of 65,536 groups precedes NoNewPrivs */
    char path[40];
    if (in->opcode != FUSE_OPEN) return false;
    const uint32_t flags = ((const struct fuse_open_in *)(const void *)(in + 1))->flags;
    if ((flags & O_TRUNC) == 0 || (flags & O_ACCMODE) == O_WRONLY || (flags & O_ACCMODE) == O_RDWR)
        return false;
    snprintf(path, sizeof path, "/proc/%u/status", in->pid);
    return read_text(path, text, sizeof text) < 0 || strstr(text, "\nNoNewPrivs:\t0\n") == NULL;
}

bool is_thread_killed(uint32_t pid) {
    char path[40], text[4096];
    snprintf(path, sizeof path, "/proc/%u/status", pid);
    if (kill((pid_t)pid, 0) != 0 && errno == ESRCH) return true;
    if (read_text(path, text, sizeof text) < 0) return false;
    const char *thread_line = strstr(text, "\nSigPnd:"), *process_line = strstr(text, "\nShdPnd:");
    uint64_t pending_signals = (thread_line != NULL ? strtoull(thread_line + 8, NULL, 16) : 0) |
                               (process_line != NULL ? strtoull(process_line + 8, NULL, 16) : 0);
    return (pending_signals >> (SIGKILL - 1) & 1) != 0;
}

/*
 * An exiting thread drops its address space before it closes its files. The flags in /proc/PID/stat would be
 * more direct, but that file can wait for an execve(2) that is itself waiting for a flush.
 */
bool is_thread_exiting(uint32_t pid) {
    char path[40], text[128];
    snprintf(path, sizeof path, "/proc/%u/statm", pid);
    return read_text(path, text, sizeof text) < 0 || strtoull(text, NULL, 10) == 0;
}
