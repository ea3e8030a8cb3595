/*
 * Paths that the homefs file server on the home node never serves to a remote node. The paths are also
 * covered by empty mounts (mask-mounts.c), but such a mount disappears when the file is replaced. This module
 * therefore checks names on each request, as pairs of parent directory and name.
 */
#include "sandbox/homefs/home/hidden-paths.h"

#include "base/files/read-line.h"
#include "base/system/clock.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/special-files.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_HIDDEN_ENTRIES = 4096 };
/*
 * How long the new target of a symbolic link on a hidden path can go unnoticed. A request that uses the
 * hidden path's own last component always triggers an immediate check.
 */
static const long long RESOLVE_INTERVAL_US = 1000000;

/* Entries are never removed, because a renamed directory still contains the hidden file. */
struct hidden_table {
    size_t count;
    struct hidden_entry {
        uint64_t dev, ino;   /* of the parent directory */
        uint64_t served_dev; /* a lookup succeeds only for a file on this device */
        char name[NAME_MAX + 1];
    } entries[MAX_HIDDEN_ENTRIES];
};

static struct hidden_table *hidden; /* shared memory; outlives a killed worker process */
static const char *paths[MAX_HIDDEN];
static size_t path_count;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_hidden_paths(void) {
    hidden = allocate_shared(sizeof *hidden, true);
}

bool resolve_hidden_path(const char *path, char resolved[PATH_MAX]) {
    char directory[PATH_MAX];
    const char *slash = strrchr(path, '/');
    if (realpath(path, resolved) != NULL) return true;
    snprintf(directory, sizeof directory, "%.*s/", (int)(slash - path), path);
    if (realpath(directory, resolved) == NULL) return false;
    size_t length = strcmp(resolved, "/") == 0 ? 0 : strlen(resolved);
    return (size_t)snprintf(resolved + length, PATH_MAX - length, "%s", slash) < PATH_MAX - length;
}

static const struct hidden_entry *find_locked(uint64_t dev, uint64_t ino, const char *name) {
    for (const struct hidden_entry *at = hidden->entries; at < hidden->entries + hidden->count; at++)
        if (at->ino == ino && at->dev == dev && strcmp(at->name, name) == 0) return at;
    return NULL;
}

/* Registers the last component of the absolute `path`. Fails without a parent directory or a free entry. */
static bool protect_entry(const char *path, uint64_t served_dev) {
    const char *name = strrchr(path, '/') + 1;
    struct hidden_entry entry = {.served_dev = served_dev};
    struct stat directory;
    if (snprintf(entry.name, sizeof entry.name, "%s", name) > NAME_MAX) return false;
    if (stat(strndupa(path, (size_t)(name - path)), &directory) != 0) return false;
    entry.dev = directory.st_dev;
    entry.ino = directory.st_ino;
    pthread_mutex_lock(&state_lock);
    const bool is_known = find_locked(entry.dev, entry.ino, entry.name) != NULL;
    const bool has_space = hidden->count < MAX_HIDDEN_ENTRIES;
    if (!is_known && has_space) {
        hidden->entries[hidden->count] = entry;
        hidden->count++; /* last, so that a crash never exposes a half-written entry */
    }
    pthread_mutex_unlock(&state_lock);
    if (!is_known && !has_space) errno = ENOSPC;
    return is_known || has_space;
}

static bool add_hidden_entry(const char *path, uint64_t mask_dev) {
    char resolved[PATH_MAX];
    return resolve_hidden_path(path, resolved) && protect_entry(resolved, mask_dev);
}

bool add_hidden_path(const char *path, uint64_t mask_dev) {
    paths[path_count++] = path;
    return add_hidden_entry(path, mask_dev);
}

void resolve_all_hidden_paths(void) {
    for (size_t i = 0; i < path_count; i++) add_hidden_entry(paths[i], 0);
}

static bool is_resolve_due(void) {
    static _Atomic long long resolved_us;
    long long now = now_us();
    if (now - resolved_us < RESOLVE_INTERVAL_US) return false;
    resolved_us = now;
    return true;
}

static bool matches_hidden_basename(const char *name) {
    for (size_t i = 0; i < path_count; i++)
        if (strcmp(strrchr(paths[i], '/') + 1, name) == 0) return true;
    return false;
}

bool is_hidden(uint64_t dev, uint64_t ino, const char *name, uint64_t found_dev) {
    bool basename_matches = matches_hidden_basename(name);
    if (basename_matches || is_resolve_due()) resolve_all_hidden_paths();
    pthread_mutex_lock(&state_lock);
    const struct hidden_entry *entry = find_locked(dev, ino, name);
    /* If the table is full, hide every matching name, so that overflowing the table gains nothing. */
    bool hides = entry != NULL ? entry->served_dev != found_dev
                               : basename_matches && hidden->count == MAX_HIDDEN_ENTRIES;
    pthread_mutex_unlock(&state_lock);
    return hides;
}

bool is_session_socket(int directory, const char *name) {
    static const char PREFIX[] = "/run/user/";
    char path[PATH_MAX + NAME_MAX + 3], line[512];
    ssize_t length = readlink(proc_path(directory), path, PATH_MAX);
    if (length < (ssize_t)sizeof PREFIX || memcmp(path, PREFIX, sizeof PREFIX - 1) != 0) return false;
    struct statx file;
    if (statx(directory, name, AT_SYMLINK_NOFOLLOW, STATX_UID | STATX_MODE, &file) == 0 &&
        is_opted_in_socket(file.stx_uid, file.stx_mode))
        return false;
    snprintf(path + length, sizeof path - (size_t)length, "/%s\n", name);
    FILE *sockets = fopen("self/net/unix", "re");
    if (sockets == NULL) return true;
    bool is_bound = false;
    while (!is_bound && read_line(line, sizeof line, sockets)) {
        int start = 0; /* of the last column, the socket's address */
        sscanf(line, "%*x: %*x %*x %*x %*x %*x %*u %n", &start);
        is_bound = start > 0 && strcmp(line + start, path) == 0;
    }
    fclose(sockets);
    return is_bound;
}
