/* Reads the paths of a tainted tree's files from outside the tree's root directory. See confined-root.h. */
#include "lib/confined-root.h"

#include <string.h>
#include <unistd.h>

ssize_t read_proc_link(int directory, const char *name, char *path, size_t size) {
    const size_t prefix_length = strlen(CONFINED_ROOT);
    const ssize_t length = readlinkat(directory, name, path, size - 1);
    if (length < 0) return -1;
    path[length] = '\0';
    if (strcmp(path, CONFINED_ROOT) == 0) path[1] = '\0';
    else if (strncmp(path, CONFINED_ROOT "/", prefix_length + 1) == 0)
        memmove(path, path + prefix_length, (size_t)length - prefix_length + 1);
    return (ssize_t)strlen(path);
}
