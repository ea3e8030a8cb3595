/*
 * The broker for the temporary directories of a restricted homefs file server; see temp-broker.h. The broker
 * runs in the server's mount namespace, with the user's credentials and CAP_SYS_ADMIN, and with /proc as its
 * working directory. Functions that carry out a request return 0 or an errno value.
 */
#include "homefs/home/temp-broker.h"

#include "homefs/home/exports.h"
#include "homefs/home/free-space.h"
#include "homefs/home/proc-path.h"
#include "homefs/mounts.h"
#include "homefs/syscalls.h"
#include "lib/daemon.h"
#include "lib/ghost-name.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

const char *const TEMP_DIRECTORIES[TEMP_DIRECTORY_COUNT] = {"/tmp", "/var/tmp", "/dev/shm"};

static const char MARK_NAME[] = "trusted.krg.tree";
/* No broker touches a name with this prefix, except for its own; see rename_inode(). */
static const char STAGING_PREFIX[] = ".krg-rename-";
enum { MAX_MARK_BYTES = 64, MAX_ENTRY_PATH = NAME_MAX + 64 };

/* The three forms of one temporary directory, as O_PATH descriptors. */
struct temp_directory {
    int real;
    int shown;        /* in the view: read-only, with the mounts */
    int mount_points; /* the same directory of the skeleton: writable, without the mounts */
};

static const char *own_tree_id, *user_name;

static bool is_mark_of(const char *tree_id, const char *mark, ssize_t length) {
    return length > 0 && (size_t)length == strlen(tree_id) && memcmp(mark, tree_id, (size_t)length) == 0;
}

bool is_created_by_tree(const char *path, const char *tree_id) {
    char mark[MAX_MARK_BYTES];
    return is_mark_of(tree_id, mark, lgetxattr(path, MARK_NAME, mark, sizeof mark));
}

static bool has_mark(int fd) {
    char mark[MAX_MARK_BYTES];
    return is_mark_of(own_tree_id, mark, getxattr(proc_path(fd), MARK_NAME, mark, sizeof mark));
}

static int add_mark(int fd) {
    return setxattr(proc_path(fd), MARK_NAME, own_tree_id, strlen(own_tree_id), 0) == 0 ? 0 : errno;
}

static int open_entry(int directory, const char *name) {
    return openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
}

static void close_if_open(int fd) {
    if (fd >= 0) close(fd);
}

static bool is_same_inode(int left, int right) {
    struct stat first, second;
    return fstat(left, &first) == 0 && fstat(right, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

/* Whether an entry of the view is the tree's own, as opposed to a read-only export or an exported directory.
 */
static bool is_own_mount(int shown) {
    struct stat file;
    return is_on_writable_mount(shown) && fstat(shown, &file) == 0 &&
           (S_ISREG(file.st_mode) || has_mark(shown));
}

static void unmount_entry(const struct temp_directory *directory, const char *name) {
    char path[MAX_ENTRY_PATH];
    snprintf(path, sizeof path, "%s/%s", proc_path(directory->shown), name);
    while (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0) continue;
    if (unlinkat(directory->mount_points, name, 0) != 0)
        unlinkat(directory->mount_points, name, AT_REMOVEDIR);
}

static int mount_entry(const struct temp_directory *directory, const char *name, int real) {
    struct stat file;
    if (fstat(real, &file) != 0 ||
        (S_ISDIR(file.st_mode) ? mkdirat(directory->mount_points, name, 0)
                               : mknodat(directory->mount_points, name, S_IFREG, 0)) != 0)
        return errno;
    int mount = clone_mount(real, "", true);
    if (mount < 0 || !restrict_mount(mount, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV, true)) close_if_open(mount);
    else if (attach_mount(mount, open_entry(directory->shown, name))) return 0;
    int error = errno;
    unmount_entry(directory, name);
    return error;
}

/*
 * Mounts the real entry if the tree has created the entry, and unmounts an entry that has been removed or
 * replaced. Returns 0 if the name is now the tree's own, ENOENT if the name is free, and otherwise EACCES or
 * the error of the mount.
 */
static int refresh(const struct temp_directory *directory, const char *name) {
    int real = open_entry(directory->real, name), result = real < 0 && errno == ENOENT ? ENOENT : EACCES;
    int shown = open_entry(directory->shown, name);
    if (shown >= 0 && !is_own_mount(shown)) {
        result = EACCES;
    } else if (is_same_inode(real, shown)) {
        result = 0;
    } else {
        if (shown >= 0) unmount_entry(directory, name);
        if (real >= 0 && has_mark(real)) result = mount_entry(directory, name, real);
    }
    close_if_open(real);
    close_if_open(shown);
    return result;
}

static bool is_valid_name(const char *name) {
    return strnlen(name, NAME_MAX + 1) <= NAME_MAX && name[0] != '\0' && strchr(name, '/') == NULL &&
           strcmp(name, ".") != 0 && strcmp(name, "..") != 0 &&
           strncmp(name, STAGING_PREFIX, strlen(STAGING_PREFIX)) != 0;
}

static int refresh_listed(const struct temp_directory *directory, int listed) {
    DIR *listing = opendir(proc_path(listed));
    if (listing == NULL) return errno;
    for (const struct dirent *entry; (entry = readdir(listing)) != NULL;)
        if (is_valid_name(entry->d_name)) refresh(directory, entry->d_name);
    closedir(listing);
    return 0;
}

/* Whether `name` ends with `word`, and the preceding character does not continue the word. */
static bool ends_with_word(const char *name, const char *word, int (*continues_word)(int)) {
    size_t length = strlen(name), size = strlen(word);
    return size > 0 && size <= length && strcmp(name + length - size, word) == 0 &&
           (size == length || !continues_word((unsigned char)name[length - size - 1]));
}

/*
 * Whether a name looks generated: it alternates between letters and digits, or contains a long number. A name
 * that a programmer has chosen rarely does. About one in eight names of mkdtemp(3) qualifies.
 */
static bool looks_random(const char *name) {
    enum { MIN_ALTERNATIONS = 3, MIN_DIGITS = 9 };
    int alternations = 0, digits = 0;
    for (const unsigned char *at = (const unsigned char *)name; *at != '\0' && digits < MIN_DIGITS; at++) {
        digits = isdigit(at[0]) ? digits + 1 : 0;
        alternations += (isdigit(at[0]) && isalpha(at[1])) || (isalpha(at[0]) && isdigit(at[1]));
    }
    return alternations >= MIN_ALTERNATIONS || digits == MIN_DIGITS || is_ghost_name(name);
}

/*
 * Programs trust entries with fixed names, which the tree must not take before those programs do. Caches of
 * code are directories, such as node-compile-cache, and settings are hidden files. Per-user state has a name
 * that ends with the user's name or UID, such as krb5cc_1000.
 */
static bool is_reserved(const char *name, bool is_directory) {
    char uid[16];
    snprintf(uid, sizeof uid, "%u", getuid());
    return ((is_directory || name[0] == '.') && !looks_random(name)) || ends_with_word(name, uid, isdigit) ||
           ends_with_word(name, user_name, isalnum);
}

static int rename_entry(int parent, const char *name, const char *new_name, unsigned flags) {
    return syscall(SYS_renameat2, parent, name, parent, new_name, flags) == 0 ? 0 : errno;
}

/*
 * Returns a descriptor of the new entry, or -1 with errno. One of the user's programs can replace the entry
 * at any moment, usually with a regular file, which must not pass for the new entry.
 */
static int create_and_open(int parent, const char *name, mode_t mode) {
    struct stat file;
    if (S_ISREG(mode)) return openat(parent, name, O_CREAT | O_EXCL | O_RDONLY | O_CLOEXEC, mode & 0777);
    if ((S_ISDIR(mode) ? mkdirat(parent, name, mode & 07777)
                       : mknodat(parent, name, mode & (S_IFMT | 0777), 0)) != 0)
        return -1;
    const int entry = open_entry(parent, name);
    if (fstat(entry, &file) == 0 && (file.st_mode & S_IFMT) == (mode & S_IFMT)) return entry;
    close_if_open(entry);
    return errno = EACCES, -1;
}

static bool has_name(int entry, int parent, const char *name) {
    const int named = open_entry(parent, name);
    const bool result = is_same_inode(entry, named);
    close_if_open(named);
    return result;
}

/* A symbolic link is never created: the user's programs would follow the link to a file outside the view. */
static int create_entry(const struct temp_directory *directory, const char *name, mode_t mode) {
    bool is_directory = S_ISDIR(mode);
    if (!is_directory && !S_ISREG(mode) && !S_ISFIFO(mode) && !S_ISSOCK(mode)) return EPERM;
    /* mkdtemp(3) and mkstemp(3), which asks for a private mode, try another random name after EEXIST. */
    if (is_reserved(name, is_directory)) return is_directory || (mode & 077) == 0 ? EEXIST : EACCES;
    if (!has_space(directory->real, 0)) return ENOSPC;
    const int entry = create_and_open(directory->real, name, mode);
    if (entry < 0) return errno == EEXIST ? EACCES : errno;
    const int error = add_mark(entry) ?: refresh(directory, name);
    if (error != 0 && has_name(entry, directory->real, name))
        unlinkat(directory->real, name, is_directory ? AT_REMOVEDIR : 0);
    close(entry);
    return error;
}

/*
 * Fails with EACCES unless `name` still belongs to the inode `entry`. Another broker of the tree, or one of
 * the user's programs, can replace an entry between two system calls, so the check happens under a staging
 * name.
 */
static int rename_inode(int entry, int parent, const char *name, const char *new_name, unsigned flags) {
    char staged[sizeof STAGING_PREFIX + 16];
    unsigned long long nonce;
    if (getrandom(&nonce, sizeof nonce, 0) != sizeof nonce) return EIO;
    snprintf(staged, sizeof staged, "%s%016llx", STAGING_PREFIX, nonce);
    int error = rename_entry(parent, name, staged, RENAME_NOREPLACE);
    if (error != 0) return error;
    error = has_name(entry, parent, staged) ? rename_entry(parent, staged, new_name, flags) : EACCES;
    /* The staging name remains after a failure, and after a rename between two links of one file. */
    rename_entry(parent, staged, name, RENAME_NOREPLACE);
    return error;
}

/* Gives the tree's inode `entry` the request's new name. Replaces only another entry of the tree's. */
static int add_name_to(int entry, const struct temp_directory *directory,
                       const struct temp_request *request) {
    struct stat file;
    const char *new_name = request->new_name;
    const int state = refresh(directory, new_name);
    if (state != 0 && state != ENOENT) return state;
    if (fstat(entry, &file) != 0) return errno;
    /* The tree may replace an exported file, whatever its name. */
    const bool is_directory = S_ISDIR(file.st_mode);
    if ((state == ENOENT || is_directory) && is_reserved(new_name, is_directory)) return EACCES;
    /* A directory with a ghost's name may have a mode that the server grants nowhere else. */
    if (is_directory && is_ghost_name(request->name)) return EACCES;
    if (request->operation == TEMP_LINK && !has_space(entry, 0)) return ENOSPC; /* tmpfs counts an inode */
    const int error = add_mark(entry); /* an exported file has no mark yet */
    if (error != 0) return error;
    if (request->operation == TEMP_LINK)
        return linkat(AT_FDCWD, proc_path(entry), directory->real, new_name, AT_SYMLINK_FOLLOW) == 0 ? 0
                                                                                                     : errno;
    return rename_inode(entry, directory->real, request->name, new_name,
                        state == ENOENT ? RENAME_NOREPLACE : request->argument);
}

/* Renames or links the entry that refresh() has just found to be the tree's own. */
static int add_name(const struct temp_directory *directory, const struct temp_request *request) {
    if (!is_valid_name(request->new_name) || (request->argument & ~(uint32_t)RENAME_NOREPLACE) != 0)
        return EINVAL;
    const int entry = open_entry(directory->real, request->name);
    /* The view's mount still shows the checked inode, even if the real entry has been replaced. */
    const int error =
        has_name(entry, directory->shown, request->name) ? add_name_to(entry, directory, request) : EACCES;
    close_if_open(entry);
    if (error != 0) return error;
    refresh(directory, request->name);
    return refresh(directory, request->new_name);
}

static int execute(const struct temp_directory *directory, const struct temp_request *request) {
    if (request->operation == TEMP_REFRESH_ALL)
        return refresh_listed(directory, directory->shown) ?: refresh_listed(directory, directory->real);
    if (!is_valid_name(request->name)) return EINVAL;
    int state = refresh(directory, request->name);
    if (request->operation == TEMP_CREATE && state == ENOENT)
        return create_entry(directory, request->name, request->argument);
    if (state != 0) return state;
    switch (request->operation) {
    case TEMP_REFRESH: return 0;
    case TEMP_CREATE: return EEXIST;
    case TEMP_RENAME:
    case TEMP_LINK: return add_name(directory, request);
    case TEMP_REMOVE:
        if (unlinkat(directory->real, request->name, (int)(request->argument & AT_REMOVEDIR)) != 0)
            return errno;
        unmount_entry(directory, request->name);
        return 0;
    default: return EINVAL;
    }
}

static int handle_request(int view, int writable_view, const struct temp_request *request) {
    if (request->directory >= TEMP_DIRECTORY_COUNT) return EINVAL;
    const char *path = TEMP_DIRECTORIES[request->directory];
    struct temp_directory directory = {.real = open_mount_point(AT_FDCWD, path),
                                       .shown = open_mount_point(view, path + 1),
                                       .mount_points = open_mount_point(writable_view, path + 1)};
    bool is_usable = directory.real >= 0 && is_same_inode(directory.shown, directory.mount_points);
    int error = is_usable ? execute(&directory, request) : EACCES;
    close_if_open(directory.real);
    close_if_open(directory.shown);
    close_if_open(directory.mount_points);
    return error;
}

static _Noreturn void run_broker(int server, const struct user *user) {
    struct temp_request request;
    prctl(PR_SET_NAME, "krg-temp-broker");
    close_all_except(STDERR_FILENO + 1, &server, 1);
    /* Only root may search the skeleton's top directory. A copy of the skeleton's mount has no submounts. */
    int view = open_mount_point(AT_FDCWD, SKELETON_PATH "/" VIEW_NAME);
    int writable_view = open_mount_point(clone_mount(AT_FDCWD, SKELETON_PATH, false), VIEW_NAME);
    if (view < 0 || writable_view < 0 || !switch_credentials(user, 1ULL << CAP_SYS_ADMIN) ||
        !allow_temp_broker_syscalls())
        _exit(1);
    while (read(server, &request, sizeof request) == sizeof request) {
        struct temp_reply reply = {request.id, handle_request(view, writable_view, &request)};
        if (write(server, &reply, sizeof reply) != sizeof reply) break;
    }
    _exit(0);
}

int start_temp_broker(const struct user *user, const HomefsListen *config) {
    int ends[2];
    const char *tree_id = own_tree_id = config->tree_id;
    user_name = config->user_name ?: "";
    errno = EINVAL;
    if (tree_id == NULL || tree_id[0] == '\0' || strlen(tree_id) > MAX_MARK_BYTES ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        return -1;
    pid_t broker = fork();
    if (broker == 0) run_broker(ends[1], user);
    close(ends[1]);
    return broker > 0 ? ends[0] : -1;
}
