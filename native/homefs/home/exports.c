/*
 * The export list: access control for untrusted remote nodes, in the homefs file server on the home node.
 * Such a node may modify only exported files, and may read only exported and world-readable files. Exports
 * are identified by device and inode number, because a path can be redirected.
 */
#include "homefs/home/exports.h"

#include "homefs/home/inodes.h"
#include "homefs/protocol.h"
#include "lib/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MAX_DEPTH = PATH_MAX / 2 };

/* Append-only table. Readers need no lock, because all entries below `count` are complete. */
static struct export_table {
    uint64_t home_dev, home_ino;
    size_t count;
    struct export_entry {
        uint64_t dev, ino;
        int fd;           /* kept open, so that the inode number cannot be reused after a deletion */
        bool is_exported; /* false: only an ancestor directory of an export */
    } entries[MAX_EXPORTS];
} *exports; /* shared memory; NULL: no restrictions */

static char home_path[PATH_MAX];

void init_exports(const char *home) {
    struct stat file;
    exports = allocate_shared(sizeof *exports, true);
    if (home == NULL || realpath(home, home_path) == NULL || stat(home_path, &file) != 0) return;
    exports->home_dev = file.st_dev;
    exports->home_ino = file.st_ino;
}

static const struct export_entry *find_export(uint64_t dev, uint64_t ino, bool is_exported) {
    size_t count = __atomic_load_n(&exports->count, __ATOMIC_ACQUIRE);
    for (const struct export_entry *at = exports->entries; at < exports->entries + count; at++)
        if (at->ino == ino && at->dev == dev && at->is_exported >= is_exported) return at;
    return NULL;
}

static void add_export(const char *path, bool is_exported) {
    struct stat file;
    int fd = exports->count < MAX_EXPORTS ? open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (fd < 0) return;
    if (fstat(fd, &file) != 0 || find_export(file.st_dev, file.st_ino, is_exported) != NULL) {
        close(fd);
        return;
    }
    exports->entries[exports->count] = (struct export_entry){file.st_dev, file.st_ino, fd, is_exported};
    __atomic_store_n(&exports->count, exports->count + 1, __ATOMIC_RELEASE);
}

size_t list_export_descriptors(int *into, size_t count) {
    for (size_t i = 0; exports != NULL && i < exports->count; i++) into[count++] = exports->entries[i].fd;
    return count;
}

/*
 * Whether `path` is / or an ancestor of the user's home directory. Such a path is not exported: a process
 * whose working directory is / or /home, as is usual for services, rarely needs the files below.
 */
static bool is_above_home(const char *path) {
    size_t length = strlen(path);
    return length == 1 || (strncmp(home_path, path, length) == 0 && home_path[length] == '/');
}

void export_path(const char *path) {
    char found[PATH_MAX];
    if (exports == NULL || realpath(path, found) == NULL) return;
    for (char *slash = strchr(found + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        add_export(found, false);
        *slash = '/';
    }
    add_export(found, !is_above_home(found));
}

static bool is_home(uint64_t id) {
    uint64_t dev, ino;
    identify_node(id, &dev, &ino);
    return exports->home_ino != 0 && ino == exports->home_ino && dev == exports->home_dev;
}

/*
 * Whether the inode or one of its ancestors is exported. Dot files in the user's home directory do not
 * inherit the export.
 */
static bool is_node_exported(uint64_t number) {
    char name[NAME_MAX + 1];
    uint32_t id = number < MAX_NODES ? (uint32_t)number : 0;
    for (int depth = 0; id > FUSE_ROOT_ID && depth < MAX_DEPTH; depth++) {
        uint64_t dev, ino;
        identify_node(id, &dev, &ino);
        if (find_export(dev, ino, true) != NULL) return true;
        uint32_t parent = parent_of_node(id);
        if (is_home(parent) && name_of_node(id, name) != 0 && name[0] == '.') return false;
        id = parent;
    }
    return false;
}

static bool is_name_exported(uint64_t directory, const char *name) {
    return is_node_exported(directory) && !(name[0] == '.' && is_home(directory));
}

static bool has_world_access(uint64_t id, mode_t wanted) {
    struct stat file = {0};
    int fd = pin_node(id);
    if (fd < 0) return false;
    bool allowed = fstat(fd, &file) == 0 && (file.st_mode & wanted) == wanted;
    unpin_node(id);
    return allowed;
}

bool may_look_up(uint32_t directory, const char *name, const struct stat *file) {
    return exports == NULL || directory <= FUSE_ROOT_ID || is_name_exported(directory, name) ||
           has_world_access(directory, S_IXOTH) || find_export(file->st_dev, file->st_ino, false) != NULL;
}

static int check_read(uint64_t id) {
    return is_node_exported(id) || has_world_access(id, S_IROTH) ? 0 : -EACCES;
}

static int check_write(uint64_t id) {
    return is_node_exported(id) ? 0 : -EROFS;
}

static int check_name_change(uint64_t directory, const char *name) {
    return is_name_exported(directory, name) ? 0 : -EROFS;
}

static int check_access(uint64_t id, uint32_t mask) {
    int error = (mask & W_OK) != 0 ? check_write(id) : 0;
    return error == 0 && (mask & R_OK) != 0 ? check_read(id) : error;
}

int check_exports(const struct request *request) {
    const void *in = request->argument;
    uint64_t id = request->in.nodeid;
    if (exports == NULL) return 0;
    switch (request->in.opcode) {
    case FUSE_OPEN:
        return (((const struct fuse_open_in *)in)->flags & (O_ACCMODE | O_TRUNC)) == O_RDONLY
                   ? check_read(id)
                   : check_write(id);
    case FUSE_OPENDIR: return check_read(id);
    case FUSE_ACCESS: return check_access(id, ((const struct fuse_access_in *)in)->mask);
    case FUSE_SETATTR:
    case FUSE_SETXATTR:
    case FUSE_REMOVEXATTR:
    case FUSE_TMPFILE: return check_write(id);
    case FUSE_SYMLINK:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_CREATE: return check_name_change(id, request->name);
    case FUSE_LINK:
        return check_write(((const struct fuse_link_in *)in)->oldnodeid)
                   ?: check_name_change(id, request->name);
    case FUSE_RENAME:
    case FUSE_RENAME2:
        return check_name_change(id, request->name)
                   ?: check_name_change(((const struct fuse_rename_in *)in)->newdir, request->second_name);
    default: return 0; /* other requests use an inode or handle that was checked at lookup or open */
    }
}
