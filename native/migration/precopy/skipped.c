/*
 * The part of krg-precopy that writes the input files of krg-skip.so, a library that is preloaded into CRIU
 * to shorten the dump of a frozen process. The skip file lists the address ranges to hide from CRIU, and a
 * copy of smaps saves CRIU from reading the slow original.
 */
#include "migration/precopy/skipped.h"

#include "base/system/errors.h"
#include "migration/memory/mappings.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Ranges per process, kept within the limit of krg-skip.so. CRIU dumps any further ranges itself. */
enum { MAX_RANGES = 60000 };

static void smaps_copy_path(char *path, const struct tracked_process *process, const char *file) {
    snprintf(path, PATH_MAX, "%s.%u", file, process->pid);
}

static void forget_smaps(struct tracked_process *process) {
    free(process->smaps);
    process->smaps = NULL;
}

/* The user's CRIU gets the copy of smaps, which must not show a setuid program or a later holder of the PID.
 */
static bool is_users_process(const struct tracked_process *process) {
    struct process_handle handle;
    if (!open_process(&handle, process->ref)) return clear_failure(), false;
    close_process(&handle);
    return true;
}

bool skipped_snapshot_smaps(struct tracked_process *process, const char *file, size_t *free_bytes) {
    char path[PATH_MAX];
    smaps_copy_path(path, process, file);
    forget_smaps(process);
    unlink(path);
    if (*free_bytes == 0) return true;
    process->smaps = read_proc_file(process->ref.pid, "smaps");
    if (process->smaps == NULL) return false;
    if (!is_users_process(process)) return forget_smaps(process), true;
    size_t size = strlen(process->smaps);
    if (size > *free_bytes) {
        forget_smaps(process);
        *free_bytes = 0;
        return true;
    }
    *free_bytes -= size;
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool ok = fd >= 0 && write(fd, process->smaps, size) == (ssize_t)size;
    if (!ok) fail("cannot write %s: %m", path);
    if (fd >= 0) close(fd);
    return ok;
}

/* Returns true if the mapping lines in `smaps` are exactly the lines of `maps`. */
static bool has_mappings(const char *smaps, const char *maps) {
    struct mapping mapping;
    for (const char *end; (end = strchr(smaps, '\n')) != NULL; smaps = end + 1) {
        if (*smaps >= 'A' && *smaps <= 'Z') continue; /* a "Name: value" line */
        size_t length = (size_t)(end + 1 - smaps);
        if (!parse_mapping(smaps, &mapping) || strncmp(smaps, maps, length) != 0) return false;
        maps += length;
    }
    return *maps == '\0';
}

static bool is_smaps_current(const struct tracked_process *process) {
    char *maps = process->smaps == NULL ? NULL : read_proc_file(process->ref.pid, "maps");
    bool current = maps != NULL && has_mappings(process->smaps, maps);
    free(maps);
    return current;
}

/* Collects the MADV_WIPEONFORK mappings, which have "wf" in their VmFlags. */
static void find_wiped(const char *smaps, struct ranges *wiped) {
    struct mapping mapping = {0}, next;
    for (const char *end; (end = strchr(smaps, '\n')) != NULL; smaps = end + 1) {
        if (*smaps < 'A' || *smaps > 'Z') {
            if (parse_mapping(smaps, &next)) mapping = next;
            continue;
        }
        const char *flag = strncmp(smaps, "VmFlags:", 8) == 0 ? strstr(smaps, " wf") : NULL;
        if (flag != NULL && flag < end) ranges_add(wiped, mapping.start, mapping.end);
    }
}

bool skipped_write(struct tracked_process *process, const char *file, FILE *to, bool wipe_on_fork) {
    char path[PATH_MAX];
    struct ranges hidden, wiped = {0};
    if (!is_smaps_current(process)) {
        smaps_copy_path(path, process, file);
        unlink(path);
        free(process->smaps);
        process->smaps = wipe_on_fork ? read_proc_file(process->ref.pid, "smaps") : NULL;
        if (wipe_on_fork && process->smaps == NULL) return false;
    }
    if (process->precopied.count > MAX_RANGES)
        ranges_remove(&process->precopied, process->precopied.items[MAX_RANGES].start, UINT64_MAX);
    if (wipe_on_fork) find_wiped(process->smaps, &wiped);
    forget_smaps(process);
    for (size_t i = 0; i < wiped.count; i++)
        ranges_remove(&process->precopied, wiped.items[i].start, wiped.items[i].end);
    ranges_copy(&hidden, &process->precopied);
    for (size_t i = 0; i < wiped.count; i++) ranges_add(&hidden, wiped.items[i].start, wiped.items[i].end);
    for (size_t i = 0; i < hidden.count; i++)
        fprintf(to, "%u %llx-%llx\n", process->pid, (unsigned long long)hidden.items[i].start,
                (unsigned long long)hidden.items[i].end);
    ranges_clear(&hidden);
    ranges_clear(&wiped);
    return true;
}
