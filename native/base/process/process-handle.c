/* Root's access to a user's process, verified after each acquisition. See process-handle.h. */
#include "base/process/process-handle.h"

#include "base/process/proc.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* A restored process has these until CRIU releases the process. Neither gives access to anything secret. */
static const unsigned long long CRIU_CAPABILITIES = 1ULL << CAP_CHECKPOINT_RESTORE | 1ULL << CAP_WAKE_ALARM;
enum { MAX_STATUS_BYTES = 16384, MAX_AUXV_ENTRIES = 64 }; /* enough for a status with 1024 groups */

bool parse_process_ref(pid_t pid, const char *argument, struct process_ref *ref) {
    const char *suffix = strchr(argument, '@');
    ref->pid = pid;
    return suffix != NULL && sscanf(suffix, "@%lld/%u", &ref->start_ticks, &ref->uid) == 2;
}

static bool reject(const struct process_handle *process, int error) {
    fail("process %d %s", process->ref.pid, error == ESRCH ? "has exited" : "has changed its credentials");
    errno = error;
    return false;
}

static ssize_t read_file(const struct process_handle *process, const char *name, void *buffer, size_t size) {
    int fd = openat(process->directory, name, O_RDONLY | O_CLOEXEC);
    ssize_t length = fd < 0 ? -1 : read(fd, buffer, size);
    if (fd >= 0) close(fd);
    return length;
}

bool read_process_text(const struct process_handle *process, const char *name, char *text, size_t size) {
    ssize_t length = read_file(process, name, text, size - 1);
    text[length > 0 ? length : 0] = '\0';
    return length > 0;
}

/* Whether the status has this line with four equal IDs. The ID is stored in `id`. */
static bool has_single_id(const char *status, const char *title, unsigned *id) {
    unsigned others[3];
    const char *line = strstr(status, title);
    return line != NULL &&
           sscanf(line + strlen(title), "%u %u %u %u", id, &others[0], &others[1], &others[2]) == 4 &&
           others[0] == *id && others[1] == *id && others[2] == *id;
}

static bool has_plain_credentials(const char *status, uid_t uid) {
    unsigned found_uid, gid;
    const char *permitted = strstr(status, "\nCapPrm:");
    return has_single_id(status, "\nUid:", &found_uid) && found_uid == uid &&
           has_single_id(status, "\nGid:", &gid) && permitted != NULL &&
           (strtoull(permitted + strlen("\nCapPrm:"), NULL, 16) & ~CRIU_CAPABILITIES) == 0;
}

/*
 * The kernel gives the /proc files of a process to root if the process is not dumpable, as after the
 * execution of any privileged or unreadable program.
 */
static bool is_dumpable_by_user(const struct process_handle *process) {
    struct stat file;
    return fstatat(process->directory, "status", &file, 0) == 0 && file.st_uid == process->ref.uid;
}

/* Whether the user executed the current program, and gained no privileges by that. */
static bool was_started_by_user(const struct process_handle *process) {
    Elf64_auxv_t vector[MAX_AUXV_ENTRIES];
    int matches = 0;
    ssize_t length = read_file(process, "auxv", vector, sizeof vector);
    for (ssize_t i = 0; i < length / (ssize_t)sizeof *vector; i++) {
        uint64_t type = vector[i].a_type, value = vector[i].a_un.a_val;
        matches += (type == AT_EUID && value == process->ref.uid) || (type == AT_SECURE && value == 0);
    }
    return matches == 2;
}

bool verify_process(const struct process_handle *process) {
    char status[MAX_STATUS_BYTES];
    if (!read_process_text(process, "status", status, sizeof status)) return reject(process, ESRCH);
    return process->ref.uid == 0 ||
           (has_plain_credentials(status, process->ref.uid) &&
            (is_dumpable_by_user(process) || was_started_by_user(process))) ||
           reject(process, EPERM);
}

bool open_process(struct process_handle *process, struct process_ref ref) {
    char path[32];
    snprintf(path, sizeof path, "/proc/%d", ref.pid);
    *process = (struct process_handle){
        .ref = ref, .pidfd = pidfd_open(ref.pid), .directory = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC)};
    /* If the process has the PID now, the process also had the PID when both descriptors were opened. */
    bool exists = process->pidfd >= 0 && process->directory >= 0 && has_start_ticks(ref.pid, ref.start_ticks);
    if (exists ? verify_process(process) : reject(process, ESRCH)) return true;
    close_process(process);
    return false;
}

void close_process(struct process_handle *process) {
    int error = errno;
    if (process->pidfd >= 0) close(process->pidfd);
    if (process->directory >= 0) close(process->directory);
    process->pidfd = process->directory = -1;
    errno = error;
}

static int discard(int fd) {
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

int open_process_memory(const struct process_handle *process, const char *name, int flags) {
    int fd = openat(process->directory, name, flags | O_CLOEXEC);
    if (fd < 0) return fail("cannot open /proc/%d/%s: %m", process->ref.pid, name) - 1;
    if (!verify_process(process)) return discard(fd);
    if (process->ref.uid == 0 || is_dumpable_by_user(process)) return fd;
    fail("the user may not read the memory of process %d", process->ref.pid);
    errno = EPERM;
    return discard(fd);
}

int copy_process_descriptor(const struct process_handle *process, int number) {
    int fd = pidfd_getfd(process->pidfd, number);
    if (fd < 0) return fail("cannot get descriptor %d of process %d: %m", number, process->ref.pid) - 1;
    /* A process that has stayed dumpable has gained nothing since open_process(). That check is cheap. */
    return process->ref.uid == 0 || is_dumpable_by_user(process) || verify_process(process) ? fd
                                                                                            : discard(fd);
}
