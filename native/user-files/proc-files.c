/*
 * The `proc-files` query of krg-user-files, which reads /proc files that the kernel generates from a
 * process's memory, such as maps. The agent does not read these files itself, because any process that shares
 * the memory can hold the memory lock indefinitely and block the reader.
 */
#include "user-files/user-files.h"

#include "lib/errors.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void print_hex(const char *bytes, size_t size) {
    static const char DIGITS[] = "0123456789abcdef";
    for (size_t i = 0; i < size; i++) {
        putchar(DIGITS[(unsigned char)bytes[i] >> 4]);
        putchar(DIGITS[bytes[i] & 15]);
    }
}

static void print_file(const char *path, size_t max_bytes) {
    char bytes[16384];
    ssize_t count = 0;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    while (file >= 0 && max_bytes > 0 &&
           (count = read(file, bytes, max_bytes < sizeof bytes ? max_bytes : sizeof bytes)) > 0) {
        print_hex(bytes, (size_t)count);
        max_bytes -= (size_t)count;
    }
    if (file >= 0) close(file);
}

/* Prints the lines of maps that have an inode or a path. If `shared` is set, prints only shared mappings. */
static void print_mappings(const char *path, size_t max_bytes, bool shared) {
    static char *line;
    static size_t size;
    ssize_t length;
    char mode[5];
    unsigned long inode;
    int name = 0;
    FILE *file = fopen(path, "re");
    while (file != NULL && (length = getline(&line, &size, file)) > 0 && (size_t)length <= max_bytes) {
        if (sscanf(line, "%*s %4s %*s %*s %lu %n", mode, &inode, &name) != 2) continue;
        if (inode == 0 && line[name] != '/') continue; /* a System V segment may have only a path */
        if (shared && mode[3] != 's') continue;
        print_hex(line, (size_t)length);
        max_bytes -= (size_t)length;
    }
    if (file != NULL) fclose(file);
}

/*
 * The arguments are "NAME MAX_BYTES" and then PIDs. For each PID, the reply is "=" and at most MAX_BYTES of
 * /proc/PID/NAME in hexadecimal. The name "shared" selects the shared mappings from maps.
 */
void query_proc_files(void) {
    char name[16] = "", path[64];
    size_t max_bytes = 0;
    const char *arg = next_arg();
    if (arg == NULL || sscanf(arg, "%15s %zu", name, &max_bytes) != 2)
        die(EXIT_USAGE, "expected a file name and a size limit");
    bool shared = strcmp(name, "shared") == 0;
    for (; (arg = next_arg()) != NULL; putchar('\0')) {
        snprintf(path, sizeof path, "/proc/%ld/%s", strtol(arg, NULL, 10), shared ? "maps" : name);
        putchar('=');
        if (shared || strcmp(name, "maps") == 0) print_mappings(path, max_bytes, shared);
        else print_file(path, max_bytes);
    }
}
