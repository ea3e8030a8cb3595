/* Reads the paths of a tainted tree's files from outside the tree's root directory. See confined-root.h. */
#include "lib/confined-root.h"

#include <string.h>
#include <unistd.h>

const char *without_confined_root(const char *path) {
    if (strcmp(path, CONFINED_ROOT) == 0) return "/";
    return strncmp(path, CONFINED_ROOT "/", strlen(CONFINED_ROOT "/")) == 0 ? path + strlen(CONFINED_ROOT)
                                                                            : path;
}

ssize_t read_proc_link(int directory, const char *name, char *path, size_t size) {
    const ssize_t length = readlinkat(directory, name, path, size - 1);
    if (length < 0) return -1;
    path[length] = '\0';
    const char *inner = without_confined_root(path);
    memmove(path, inner, strlen(inner) + 1);
    return (ssize_t)strlen(path);
}
