/*
 * Changes to names in the homefs file server on the home node, and the server's side of the connection to the
 * broker for temporary directories. See temp-directories.h.
 */
#include "homefs/home/temp-directories.h"

#include "homefs/home/exports.h"
#include "homefs/home/inodes.h"
#include "homefs/home/proc-path.h"
#include "homefs/home/symlink-guard.h"
#include "homefs/home/temp-broker.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static int broker = -1;

bool init_temp_directories(const struct user *user, const HomefsListen *config) {
    broker = start_temp_broker(user, config);
    return broker >= 0;
}

int temp_broker_descriptor(void) {
    return broker;
}

/* Returns the directory's index in TEMP_DIRECTORIES, or -1. */
static int index_of(int directory) {
    struct stat file, temporary;
    if (broker < 0 || fstat(directory, &file) != 0 || !is_skeleton_device(file.st_dev)) return -1;
    for (int i = 0; i < TEMP_DIRECTORY_COUNT; i++)
        if (fstatat(AT_FDCWD, TEMP_DIRECTORIES[i], &temporary, AT_SYMLINK_NOFOLLOW) == 0 &&
            temporary.st_dev == file.st_dev && temporary.st_ino == file.st_ino)
            return i;
    return -1;
}

bool is_temp_directory(int directory) {
    return index_of(directory) >= 0;
}

/* Returns 0, or -1 with errno. The ID contains the PID, because a killed worker may have left a reply. */
static int call_broker(int directory, enum temp_operation operation, const char *name, const char *new_name,
                       uint32_t argument) {
    static pthread_mutex_t call_lock = PTHREAD_MUTEX_INITIALIZER;
    static uint32_t count;
    struct temp_request request = {
        .operation = operation, .argument = argument, .directory = (uint32_t)index_of(directory)};
    struct temp_reply reply = {0};
    snprintf(request.name, sizeof request.name, "%s", name);
    snprintf(request.new_name, sizeof request.new_name, "%s", new_name);
    pthread_mutex_lock(&call_lock);
    request.id = (uint64_t)getpid() << 32 | ++count;
    bool ok = send(broker, &request, sizeof request, MSG_NOSIGNAL) == sizeof request;
    while (ok && reply.id != request.id) ok = read(broker, &reply, sizeof reply) == sizeof reply;
    pthread_mutex_unlock(&call_lock);
    errno = ok ? (int)reply.error : EIO;
    return errno == 0 ? 0 : -1;
}

int refresh_temp_entry(int directory, const char *name) {
    enum temp_operation operation = name == NULL ? TEMP_REFRESH_ALL : TEMP_REFRESH;
    return call_broker(directory, operation, name ?: "", "", 0) == 0 ? 0 : -errno;
}

int create_node_at(int directory, const char *name, mode_t mode, dev_t device) {
    mode = permitted_mode(mode, S_ISDIR(mode));
    if (is_temp_directory(directory)) return call_broker(directory, TEMP_CREATE, name, "", mode);
    return S_ISDIR(mode) ? mkdirat(directory, name, mode & 07777) : mknodat(directory, name, mode, device);
}

int create_file_at(int directory, const char *name, int flags, mode_t mode) {
    const mode_t open_mode = mode | S_IRUSR | S_IWUSR; /* the creator may open a file whatever its mode */
    if (!is_temp_directory(directory)) return openat(directory, name, flags, mode);
    bool is_new = create_node_at(directory, name, S_IFREG | open_mode, 0) == 0;
    if (!is_new && (errno != EEXIST || (flags & O_EXCL) != 0)) return -1;
    int file = openat(directory, name, flags & ~(O_CREAT | O_EXCL));
    /* A concurrent request can put another file under the name before the open. */
    if (file >= 0 && is_new && mode != open_mode && may_change_mode(file)) chmod(proc_path(file), mode);
    return file;
}

int remove_at(int directory, const char *name, int flags) {
    if (is_temp_directory(directory)) return call_broker(directory, TEMP_REMOVE, name, "", (uint32_t)flags);
    return unlinkat(directory, name, flags);
}

int rename_at(int from, const char *name, int to, const char *new_name, unsigned flags) {
    int index = index_of(from);
    if (index != index_of(to)) return errno = EXDEV, -1;
    /* An entry of a temporary directory is visible only after a refresh. */
    int error = index >= 0 ? refresh_temp_entry(from, name) : 0;
    if (error != 0) return errno = -error, -1;
    if (!may_rename(from, name) || ((flags & RENAME_EXCHANGE) != 0 && !may_rename(to, new_name)))
        return errno = EPERM, -1;
    if (index >= 0) return call_broker(from, TEMP_RENAME, name, new_name, flags);
    return (int)syscall(SYS_renameat2, from, name, to, new_name, flags);
}

int link_at(uint32_t id, int file, int directory, const char *name) {
    char old_name[NAME_MAX + 1];
    struct stat wanted, found;
    if (!may_link(file)) return errno = EPERM, -1;
    if (!is_temp_directory(directory))
        return linkat(AT_FDCWD, proc_path(file), directory, name, AT_SYMLINK_FOLLOW);
    if (name_of_node(id, old_name) == 0 || fstat(file, &wanted) != 0 ||
        fstatat(directory, old_name, &found, AT_SYMLINK_NOFOLLOW) != 0 || found.st_dev != wanted.st_dev ||
        found.st_ino != wanted.st_ino)
        return errno = EXDEV, -1;
    return call_broker(directory, TEMP_LINK, old_name, name, 0);
}
