/*
 * The `proc-files` query of krg-user-files, which reads /proc files that the kernel generates from a
 * process's memory, such as maps. The agent does not read these files itself, because any process that shares
 * the memory can hold the memory lock indefinitely and block the reader. A reader of fd or fdinfo can block
 * too, in the last close of a file that the process has just closed.
 */
#include "base/process/proc.h"
#include "migration/memory/mappings.h"
#include "migration/user-files/user-files.h"

#include <dirent.h>
#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The output for one process, which is printed in parts. */
struct output {
    uint32_t index;
    size_t length;
    char bytes[65536];
};

static void flush_output(struct output *output) {
    if (output->length == 0) return;
    print_result(CONTROL(proc_file_part, .index = output->index,
                         .data = control_bytes(output->bytes, output->length)));
    output->length = 0;
}

static void append_output(struct output *output, const char *bytes, size_t size) {
    for (size_t i = 0; i < size; i++) {
        if (output->length == sizeof output->bytes) flush_output(output);
        output->bytes[output->length++] = bytes[i];
    }
}

static void print_file(struct output *output, int file, size_t max_bytes) {
    char bytes[16384];
    ssize_t count = 0;
    while (file >= 0 && max_bytes > 0 &&
           (count = read(file, bytes, max_bytes < sizeof bytes ? max_bytes : sizeof bytes)) > 0) {
        append_output(output, bytes, (size_t)count);
        max_bytes -= (size_t)count;
    }
    if (file >= 0) close(file);
}

/* Prints the number and the target of each descriptor, until the output has more than `max_bytes`. */
static void print_descriptor_links(struct output *output, int fd, size_t max_bytes) {
    DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    size_t total_bytes = 0;
    for (const struct dirent *entry;
         directory != NULL && total_bytes <= max_bytes && (entry = readdir(directory)) != NULL;) {
        if (entry->d_name[0] == '.') continue;
        char line[NAME_MAX + PATH_MAX + 2];
        size_t length = (size_t)snprintf(line, sizeof line, "%s\t", entry->d_name);
        const ssize_t target_length = read_proc_link(fd, entry->d_name, line + length, PATH_MAX + 1);
        for (ssize_t left = target_length; left > 0; left--, length++)
            if (line[length] == '\n') line[length] = '?'; /* a file name must not add a line */
        line[length++] = '\n';
        append_output(output, line, length);
        total_bytes += length;
    }
    if (directory != NULL) closedir(directory);
    else if (fd >= 0) close(fd);
}

/*
 * Prints the lines of maps that have an inode or a path, until the output has more than `max_bytes`. If
 * `shared` is set, prints only shared mappings.
 */
static void print_mappings(struct output *output, int fd, size_t max_bytes, bool shared) {
    static char *line;
    static size_t size;
    ssize_t length;
    char mode[5];
    unsigned long inode;
    int name = 0;
    size_t total_bytes = 0;
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    while (file != NULL && total_bytes <= max_bytes && (length = getline(&line, &size, file)) > 0) {
        if (sscanf(line, "%*s %4s %*s %*s %lu %n", mode, &inode, &name) != 2) continue;
        if (inode == 0 && line[name] != '/') continue; /* a System V segment may have only a path */
        if (shared && mode[3] != 's') continue;
        append_output(output, line, (size_t)length);
        total_bytes += (size_t)length;
    }
    if (file != NULL) fclose(file);
    else if (fd >= 0) close(fd);
}

/*
 * Returns the name of the setting that a line of smaps shows and that CRIU does not restore, or NULL. The
 * names must match agent/migration/preflight/memory-policies.ts.
 */
static const char *setting_in(const char *line, const struct mapping *mapping) {
    unsigned key;
    /*
     * The keys of executable mappings only harden code: the kernel assigns one to execute-only memory, and
     * Node.js to compiled WebAssembly.
     */
    if (sscanf(line, "ProtectionKey: %u", &key) == 1)
        return key != 0 && mapping->permissions[2] != 'x' ? "key" : NULL;
    if (strncmp(line, "VmFlags:", strlen("VmFlags:")) != 0) return NULL;
    /* Some kernels seal [vdso] and [vvar] in every process. */
    if (strstr(line, " sl ") != NULL && strncmp(mapping->name, "[v", 2) != 0) return "seal";
    if (strstr(line, " ht ") != NULL && strncmp(mapping->name, "/memfd:", 7) == 0) return "huge-memfd";
    /* mlock(2) of a buffer splits the stack, and only mlockall(2) locks the part that holds the arguments. */
    if (strstr(line, " lo ") != NULL && strcmp(mapping->name, "[stack]") == 0) return "mlockall";
    return strstr(line, " lf ") != NULL ? "mlock-onfault" : NULL;
}

/* A guest migrates despite these settings, so they must not hide another setting. */
static bool is_lock(const char *setting) {
    return strncmp(setting, "mlock", strlen("mlock")) == 0;
}

/* Prints the first such setting in smaps that is not a lock, or else the last lock. */
static void print_memory_setting(struct output *output, int fd) {
    static char *line;
    static size_t size;
    struct mapping mapping = {.name = ""};
    const char *setting = NULL;
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    while (file != NULL && (setting == NULL || is_lock(setting)) && getline(&line, &size, file) > 0) {
        const char *found = NULL;
        if (line[0] >= 'A' && line[0] <= 'Z') found = setting_in(line, &mapping);
        else parse_mapping(line, &mapping);
        if (found != NULL) setting = found;
    }
    if (setting != NULL) append_output(output, setting, strlen(setting));
    if (file != NULL) fclose(file);
    else if (fd >= 0) close(fd);
}

/*
 * Opens the file of the query's process number `index`, or returns -1. An open maps file stays bound to one
 * address space, so the verification after the open also holds for every later read.
 */
static int open_proc_file(const ProcFilesQuery *query, size_t index, const char *name) {
    char path[64];
    struct process_handle process;
    snprintf(path, sizeof path, "/proc/%d/%s", query->outer_pids[index], name);
    if (query->n_expected == 0) return open(path, O_RDONLY | O_CLOEXEC);
    if (index >= query->n_expected || !open_expected_process(&process, query->expected[index])) return -1;
    int fd = openat(process.directory, name, O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && !verify_process(&process)) {
        close(fd);
        fd = -1;
    }
    close_process(&process);
    return fd;
}

/* Returns the main thread's stack pointer from its syscall file, or 0 if the thread is running. */
static off_t read_stack_pointer(int fd) {
    char text[256] = "";
    if (fd < 0) return 0;
    const ssize_t length = read(fd, text, sizeof text - 1);
    close(fd);
    char *space = length > 0 ? strrchr(text, ' ') : NULL; /* precedes the instruction pointer */
    if (space == NULL) return 0;
    *space = '\0';
    space = strrchr(text, ' ');
    return space == NULL ? 0 : (off_t)strtoll(space, NULL, 16);
}

static bool is_plausible_time(struct timespec time) {
    return time.tv_nsec >= 0 && time.tv_nsec < 1000000000;
}

/* Returns whether the bytes could be what stat(2) reports for a directory. */
static bool is_directory_status(const struct stat *status) {
    return status->st_dev > 0 && status->st_dev <= UINT32_MAX && status->st_ino > 0 &&
           (status->st_mode & ~(mode_t)ALLPERMS) == S_IFDIR && status->st_rdev == 0 &&
           status->st_blksize >= 512 && (status->st_blksize & (status->st_blksize - 1)) == 0 &&
           is_plausible_time(status->st_atim) && is_plausible_time(status->st_mtim) &&
           is_plausible_time(status->st_ctim);
}

/*
 * Prints the inode numbers of the innermost two directories whose `struct stat` lie side by side on the main
 * thread's stack. A single status proves nothing, because calls that have returned leave theirs behind.
 */
static void print_directory_pair(struct output *output, int syscall_fd, int memory) {
    static char stack[16384];
    struct stat pair[2];
    const off_t address = read_stack_pointer(syscall_fd) & ~(off_t)7;
    const ssize_t size = address > 0 && memory >= 0 ? pread(memory, stack, sizeof stack, address) : 0;
    if (memory >= 0) close(memory);
    for (ssize_t offset = 0; offset + (ssize_t)sizeof pair <= size; offset += 8) {
        memcpy(pair, stack + offset, sizeof pair);
        if (!is_directory_status(&pair[0]) || !is_directory_status(&pair[1])) continue;
        if (pair[0].st_ino == pair[1].st_ino && pair[0].st_dev == pair[1].st_dev) continue;
        char text[48];
        append_output(output, text,
                      (size_t)snprintf(text, sizeof text, "%lu %lu", pair[0].st_ino, pair[1].st_ino));
        return;
    }
}

/* Whether the start of a file's first mapping, which holds the names of the dynamic symbols, names semop. */
static bool names_semaphore_call(int memory, const struct mapping *mapping) {
    enum { OVERLAP_BYTES = 16, MAX_SEARCHED_BYTES = 16 << 20 };
    static char bytes[65536];
    for (unsigned long at = mapping->start; at < mapping->end && at - mapping->start < MAX_SEARCHED_BYTES;
         at += sizeof bytes - OVERLAP_BYTES) {
        const size_t left = mapping->end - at;
        const ssize_t size = pread(memory, bytes, left < sizeof bytes ? left : sizeof bytes, (off_t)at);
        if (size < SELFMAG || (at == mapping->start && memcmp(bytes, ELFMAG, SELFMAG) != 0)) return false;
        /* The linker stores a name as the end of a longer name if it can. */
        if (memmem(bytes, (size_t)size, "semop", sizeof "semop") != NULL ||
            memmem(bytes, (size_t)size, "semtimedop", sizeof "semtimedop") != NULL)
            return true;
    }
    return false;
}

/* Prints the path of a program or library that imports semop(2). The C library only defines the function. */
static void print_semaphore_importer(struct output *output, int maps_fd, int memory) {
    static char *line;
    static size_t size;
    struct mapping mapping;
    unsigned long previous_inode = 0;
    FILE *file = maps_fd < 0 ? NULL : fdopen(maps_fd, "r");
    while (file != NULL && getline(&line, &size, file) > 0) {
        if (!parse_mapping(line, &mapping) || mapping.inode == 0 || mapping.inode == previous_inode) continue;
        previous_inode = mapping.inode;
        if (mapping.permissions[3] != 'p' || strstr(line, "/libc.so") != NULL ||
            strstr(line, "/libc-") != NULL || strstr(line, "/ld-musl") != NULL ||
            !names_semaphore_call(memory, &mapping))
            continue;
        append_output(output, mapping.name, strlen(mapping.name));
        break;
    }
    if (file != NULL) fclose(file);
    else if (maps_fd >= 0) close(maps_fd);
    if (memory >= 0) close(memory);
}

void query_proc_files(const ProcFilesQuery *query) {
    static struct output output;
    bool shared = strcmp(query->name, "shared") == 0;
    bool wants_setting = strcmp(query->name, "memory-setting") == 0;
    bool wants_pair = strcmp(query->name, "directory-pair") == 0;
    bool wants_importer = strcmp(query->name, "semop-importer") == 0;
    bool wants_all_maps = strcmp(query->name, "all-maps") == 0; /* unfiltered, unlike "maps" */
    const char *name = shared || wants_all_maps || wants_importer ? "maps"
                       : wants_setting                            ? "smaps"
                       : wants_pair                               ? "syscall"
                                                                  : query->name;
    for (output.index = 0; output.index < query->n_outer_pids; output.index++) {
        int fd = open_proc_file(query, output.index, name);
        if (wants_importer) print_semaphore_importer(&output, fd, open_proc_file(query, output.index, "mem"));
        else if (strcmp(name, "maps") == 0 && !wants_all_maps)
            print_mappings(&output, fd, query->max_bytes, shared);
        else if (strcmp(name, "fd") == 0) print_descriptor_links(&output, fd, query->max_bytes);
        else if (wants_setting) print_memory_setting(&output, fd);
        else if (wants_pair) print_directory_pair(&output, fd, open_proc_file(query, output.index, "mem"));
        else print_file(&output, fd, query->max_bytes);
        flush_output(&output);
    }
}
