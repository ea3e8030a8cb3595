/*
 * Part of krg-steer.so: gives top and htop a NODE column, from /proc/PID/node of the cluster-wide /proc.
 * Neither tool has user-defined columns, so this file renames an existing text column and redirects the file
 * from which the tool fills that column:
 *
 * - top: the LXC field, which libproc takes from /proc/PID/cgroup.
 * - htop: the SECATTR column, which htop takes from /proc/PID/attr/current.
 *
 * krg-proc-view switches the column on in a temporary copy of the user's settings
 * (commands/proc-view/settings.c).
 */
#undef _FORTIFY_SOURCE /* the fortified headers define open() and openat() inline */
#include <dlfcn.h>
#include <fcntl.h>
#include <libintl.h>
#include <limits.h>
#include <link.h>
#include <locale.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

struct replacement {
    const char *from, *to;
};

static const struct replacement TOP_TEXTS[] = {
    {"LXC", "NODE"},
    {"LXC container name", "Cluster node"},
    {"Wrote configuration to '%s'", "krgtop does not save settings; save them in top"},
    {"saving prevents older top from reading, save anyway?", "krgtop does not save settings; press any key"},
    {NULL, NULL}};

/* Each new text must be no longer than the old text. The title has padding before htop 3.2. */
static const struct replacement HTOP_TEXTS[] = {
    {"SECATTR", "NODE"},
    {"Security Attribute", "NODE"},
    {" Security Attribute ", "NODE"},
    {"Security attribute of the process (e.g. SELinux or AppArmor)", "Cluster node that runs the process"},
    {NULL, NULL}};

static char toprc[PATH_MAX]; /* the temporary settings of top; empty in htop */

static bool ends_with(const char *text, const char *end) {
    size_t length = strlen(text), end_length = strlen(end);
    return length >= end_length && strcmp(text + length - end_length, end) == 0;
}

/* Overwrites a string constant in a read-only segment. The mapping is private, so the file is unchanged. */
static void replace_constant(char *segment, size_t size, const struct replacement *text) {
    size_t length = strlen(text->from) + 1, page_size = (size_t)getpagesize();
    char *found = memmem(segment, size, text->from, length);
    if (found == NULL) return;
    size_t offset = (size_t)found % page_size;
    if (mprotect(found - offset, offset + length, PROT_READ | PROT_WRITE) != 0) return;
    strcpy(found, text->to);
    mprotect(found - offset, offset + length, PROT_READ);
}

/* Renames htop's column in memory, because htop has no message catalog. The first object is the program. */
static int rename_htop_column(struct dl_phdr_info *program, size_t size, void *data) {
    (void)size, (void)data;
    for (const ElfW(Phdr) *segment = program->dlpi_phdr; segment < program->dlpi_phdr + program->dlpi_phnum;
         segment++) {
        if (segment->p_type != PT_LOAD || segment->p_flags != PF_R) continue;
        for (const struct replacement *text = HTOP_TEXTS; text->from != NULL; text++)
            replace_constant((char *)(program->dlpi_addr + segment->p_vaddr), segment->p_filesz, text);
    }
    return 1;
}

__attribute__((constructor)) static void set_up_column(void) {
    const char *path = getenv("KRG_TOPRC");
    if (path == NULL) dl_iterate_phdr(rename_htop_column, NULL);
    else snprintf(toprc, sizeof toprc, "%s", path);
    unsetenv("KRG_TOPRC");
}

/* top looks up all its texts in the message catalog. */
EXPORTED char *dcgettext(const char *domain, const char *message, int category) {
    for (const struct replacement *text = TOP_TEXTS; text->from != NULL; text++)
        if (strcmp(message, text->from) == 0) return (char *)text->to;
    char *(*next)(const char *, const char *, int) = dlsym(RTLD_NEXT, "dcgettext");
    return next(domain, message, category);
}

/* Only an optimized build of top calls dcgettext() directly. */
#undef gettext
EXPORTED char *gettext(const char *message) {
    return dcgettext(NULL, message, LC_MESSAGES);
}

/* top tries ~/.toprc first, and saves to the file that it has read. */
EXPORTED FILE *fopen(const char *path, const char *mode) {
    FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
    return next(*toprc != '\0' && ends_with(path, "/.toprc") ? toprc : path, mode);
}

static int open_file(int directory, const char *path, int flags, mode_t mode) {
    return (int)syscall(SYS_openat, directory, path, flags, mode);
}

/* Reads a small file as a string. The string is empty if the file cannot be read. */
static void read_file(int directory, const char *path, char *text, size_t size) {
    int fd = open_file(directory, path, O_RDONLY | O_CLOEXEC, 0);
    ssize_t length = fd < 0 ? 0 : read(fd, text, size - 1);
    if (fd >= 0) close(fd);
    text[length > 0 ? length : 0] = '\0';
}

/*
 * Opens a copy of a process's cgroup file with an additional first line, in which libproc finds the node's
 * name as that of an LXC container. top's CGROUPS field skips that line, because the line ends in a slash.
 */
static int open_cgroup_with_node(int directory, const char *path) {
    char node_path[PATH_MAX], node[256], cgroups[4096];
    snprintf(node_path, sizeof node_path, "%.*snode", (int)(strlen(path) - strlen("cgroup")), path);
    read_file(directory, node_path, node, sizeof node);
    int copy = *node == '\0' ? -1 : memfd_create("cgroup", MFD_CLOEXEC);
    if (copy < 0) return -1;
    read_file(directory, path, cgroups, sizeof cgroups);
    dprintf(copy, "lxc.payload.%.*s/\n%s", (int)strcspn(node, "\n"), node, cgroups);
    lseek(copy, 0, SEEK_SET);
    return copy;
}

static int open_redirected(int directory, const char *path, int flags, va_list arguments) {
    bool has_mode = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
    bool is_cgroup =
        strcmp(path, "cgroup") == 0 || (strncmp(path, "/proc/", 6) == 0 && ends_with(path, "/cgroup"));
    if (*toprc != '\0' && is_cgroup) return open_cgroup_with_node(directory, path);
    return open_file(directory, strcmp(path, "attr/current") == 0 ? "node" : path, flags,
                     has_mode ? va_arg(arguments, mode_t) : 0);
}

EXPORTED int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int fd = open_redirected(AT_FDCWD, path, flags, arguments);
    va_end(arguments);
    return fd;
}

EXPORTED int openat(int directory, const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int fd = open_redirected(directory, path, flags, arguments);
    va_end(arguments);
    return fd;
}

/* A program that is compiled with _FILE_OFFSET_BITS=64 calls the functions under these names. */
EXPORTED FILE *fopen64(const char *path, const char *mode) __attribute__((alias("fopen")));
EXPORTED int open64(const char *path, int flags, ...) __attribute__((alias("open")));
EXPORTED int openat64(int directory, const char *path, int flags, ...) __attribute__((alias("openat")));
