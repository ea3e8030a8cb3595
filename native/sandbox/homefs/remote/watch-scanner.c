/* krg-watches, which lists the inotify watches of a user's guests. See watch-scanner.h. */
#include "sandbox/homefs/remote/watch-scanner.h"

#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/syscalls.h"

#include <dirent.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { MAX_WATCHES = 1 << 20, MAX_PATH_BYTES = 96 };

/* A request, and also its reply. */
struct scan {
    uint64_t serial, count;
    long long cpu_us;
};

static struct watch *watches; /* shared memory */
static size_t count;
static int helper = -1;

/* ---- the helper ---- */

/* The kernel prints the bytes of the handle in memory order: the node ID's two halves, and the generation. */
static void add_watch(const char *line) {
    static const char HANDLE_LABEL[] = " fhandle-type:81 f_handle:00000000";
    const char *device = strstr(line, " sdev:"), *mask = strstr(line, " mask:");
    const char *handle = strstr(line, HANDLE_LABEL);
    unsigned id, generation;
    if (count == MAX_WATCHES || device == NULL || mask == NULL || handle == NULL ||
        sscanf(handle + strlen(HANDLE_LABEL), "%8x%8x", &id, &generation) != 2)
        return;
    watches[count++] = (struct watch){{__builtin_bswap32(id), __builtin_bswap32(generation)},
                                      (uint32_t)strtoul(device + strlen(" sdev:"), NULL, 16),
                                      (uint32_t)strtoul(mask + strlen(" mask:"), NULL, 16)};
}

static void scan_descriptor(const char *path) {
    char line[512];
    FILE *info = fopen(path, "re");
    if (info == NULL) return;
    /* The watches follow a few common lines. The list of an epoll instance can be very long. */
    for (int others = 0; others < 8 && read_line(line, sizeof line, info);)
        if (strncmp(line, "inotify ", 8) == 0 || strncmp(line, "fanotify ", 9) == 0) add_watch(line);
        else others++;
    fclose(info);
}

/* Calls `visit` with the path of each numeric entry of a directory, until `visit` returns false. */
static void for_each_number(const char *parent, const char *name, bool (*visit)(const char *path)) {
    char path[MAX_PATH_BYTES];
    int length = snprintf(path, sizeof path, "%.64s%.8s/", parent, name);
    DIR *directory = opendir(path);
    if (directory == NULL) return;
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        if (entry->d_name[0] < '0' || entry->d_name[0] > '9') continue;
        snprintf(path + length, sizeof path - (size_t)length, "%.10s", entry->d_name);
        if (!visit(path)) break;
    }
    closedir(directory);
}

static char user_line[32];
static ino_t own_namespace; /* contains no guest */

static bool visit_descriptor(const char *path) {
    scan_descriptor(path);
    return true;
}

/* Returns the inode number of a thread's mount namespace, or 0 if the thread has exited. */
static ino_t namespace_of(const char *thread) {
    char path[MAX_PATH_BYTES + 16];
    struct stat namespace;
    snprintf(path, sizeof path, "%s/ns/mnt", thread);
    return stat(path, &namespace) == 0 ? namespace.st_ino : 0;
}

/* Scans the first live thread, because the main thread may have exited. */
static bool visit_thread(const char *thread) {
    if (namespace_of(thread) == 0) return true;
    for_each_number(thread, "/fdinfo", visit_descriptor);
    return false;
}

static bool visit_process(const char *process) {
    char path[MAX_PATH_BYTES + 16], status[1024];
    if (namespace_of(process) == own_namespace) return true;
    snprintf(path, sizeof path, "%s/status", process);
    if (read_text(path, status, sizeof status) > 0 && strstr(status, user_line) != NULL)
        for_each_number(process, "/task", visit_thread);
    return true;
}

static int by_node(const void *left, const void *right) {
    uint32_t first = ((const struct watch *)left)->file.id, second = ((const struct watch *)right)->file.id;
    return first < second ? -1 : first > second;
}

static long long read_cpu_us(void) {
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return used.tv_sec * 1000000LL + used.tv_nsec / 1000;
}

static _Noreturn void run_helper(int endpoint, uid_t uid) {
    static const struct user HELPER_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    set_helper_title("krg-watches");
    close_all_except(STDIN_FILENO, &endpoint, 1);
    snprintf(user_line, sizeof user_line, "\nUid:\t%u\t", uid);
    if ((own_namespace = namespace_of("/proc/self")) == 0 ||
        !switch_credentials(&HELPER_USER, 1ULL << CAP_SYS_PTRACE) || !allow_watch_scanner_syscalls())
        _exit(1);
    for (struct scan scan; read(endpoint, &scan, sizeof scan) == (ssize_t)sizeof scan;) {
        long long before_us = read_cpu_us();
        count = 0;
        for_each_number("/proc", "", visit_process);
        qsort(watches, count, sizeof *watches, by_node);
        scan = (struct scan){scan.serial, count, read_cpu_us() - before_us};
        if (write(endpoint, &scan, sizeof scan) < 0) break;
    }
    _exit(0);
}

/* ---- the endpoint ---- */

bool start_watch_scanner(uid_t uid) {
    int ends[2];
    watches = allocate_shared(MAX_WATCHES * sizeof *watches, true);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return false;
    pid_t child = fork();
    if (child == 0) run_helper(ends[1], uid);
    close(ends[1]);
    helper = ends[0];
    return child > 0;
}

int watch_scanner_descriptor(void) {
    return helper;
}

struct watch_list scan_watches(void) {
    static uint32_t serial;
    /* The socket may still hold the reply to a killed worker process. */
    struct scan request = {.serial = (uint64_t)getpid() << 32 | ++serial}, reply = {0};
    if (send(helper, &request, sizeof request, MSG_NOSIGNAL) > 0)
        while (reply.serial != request.serial && read(helper, &reply, sizeof reply) > 0) continue;
    return (struct watch_list){watches, reply.serial == request.serial ? reply.count : 0, reply.cpu_us};
}
