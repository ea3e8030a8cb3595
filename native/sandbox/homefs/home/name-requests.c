/*
 * FUSE handlers that look up, create, rename and remove names. Part of the homefs file server, which runs on
 * the home node with the user's credentials. Changes are recorded in the undo log
 * for fault tolerance (name-log.h). See replies.h for the calling convention.
 */
#include "sandbox/homefs/home/name-requests.h"

#include "sandbox/homefs/home/entries.h"
#include "sandbox/homefs/home/file-requests.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/mount-points.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/special-files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/*
 * Converts a system call's result to 0 or -errno. If a killed worker process may already have executed the
 * request, `replay_errno` is the expected result of the repetition and counts as success.
 */
static int idempotent_result(const struct request *request, int result, int replay_errno) {
    if (result >= 0 || (request->is_in_doubt && errno == replay_errno)) return 0;
    return -errno;
}

static int reply_with_entry(struct request *request, int directory) {
    struct fuse_entry_out *entry = (void *)request->reply->body;
    int error = find_entry(entry, directory, (uint32_t)request->in.nodeid, request->name, false);
    return error < 0 ? error : (int)sizeof *entry;
}

/*
 * Replies with the home's /, which appears as an entry of the otherwise empty FUSE root. The inode
 * table (inodes.h) closes only descriptors that it can reopen by name. The FUSE root is no real directory, so
 * the home's / is registered without a name, and its descriptor stays open.
 */
static int reply_with_home_root(struct request *request) {
    struct fuse_entry_out *entry = (void *)request->reply->body;
    int error = make_entry(entry, reopen(home_root_descriptor(), O_PATH), FUSE_ROOT_ID, "");
    return error < 0 ? error : (int)sizeof *entry;
}

/* Answers the mounter's lookup of a decimal node ID in the FUSE root. */
static int look_up_by_number(struct request *request) {
    struct fuse_entry_out *entry = (void *)request->reply->body;
    uint64_t number = strtoull(request->name, NULL, 10);
    uint32_t id = node_of_stub(number);
    if (id <= FUSE_ROOT_ID || (number != id && type_of_node(id) != S_IFDIR)) return -ENOENT;
    int error = make_uncached_entry(entry, id);
    if (error != 0) return error;
    entry->nodeid = number;
    if (number != id) entry->attr_valid = 0;
    return (int)sizeof *entry;
}

int do_lookup(struct request *request) {
    if (request->in.nodeid == FUSE_ROOT_ID)
        return (strcmp(request->name, HOME_ROOT_NAME) == 0 ? reply_with_home_root
                                                           : look_up_by_number)(request);
    int directory = pin_node(request->in.nodeid);
    if (directory < 0) return directory;
    int result = reply_with_entry(request, directory);
    if (result > 0) result = open_found_file(request) ?: finish_lookup(request, directory);
    unpin_node(request->in.nodeid);
    return result;
}

/* Returns the mode for a new file in `directory`. A default ACL takes the place of the umask; see acl(5). */
static mode_t apply_umask(int directory, uint32_t mode, uint32_t mask) {
    bool has_default_acl =
        (mode & mask & 0777) != 0 && getxattr(proc_path(directory), "system.posix_acl_default", NULL, 0) > 0;
    return has_default_acl ? mode : mode & ~(mask & 0777);
}

/* Creates the request's name in `directory`. Returns 0, or -1 with errno. */
typedef int name_creator(const struct request *request, int directory);

/*
 * Replies to a successful creation. The system calls return no descriptor, so another process can remove or
 * replace the name before the lookup. The kernel would turn a missing entry, or one of another type, into
 * EIO.
 */
static int reply_with_new_entry(struct request *request, int directory, uint32_t type) {
    const struct fuse_link_in *link = (const void *)request->argument;
    struct fuse_entry_out *entry = (void *)request->reply->body;
    uint32_t parent = (uint32_t)request->in.nodeid;
    bool is_link = request->in.opcode == FUSE_LINK;
    bool is_found = reply_with_entry(request, directory) > 0 && entry->nodeid != 0;
    if (is_found && (entry->attr.mode & S_IFMT) == type) {
        if (!is_link) note_created_file(parent, entry);
        return (int)sizeof *entry;
    }
    if (is_found) forget_node(entry->nodeid, 1);
    /* The kernel takes the link count of the linked file from the reply. */
    if (is_link && make_uncached_entry(entry, (uint32_t)link->oldnodeid) == 0) return (int)sizeof *entry;
    return make_stale_entry(entry, type, parent) ?: (int)sizeof *entry;
}

/* `type` has the S_IFMT bits of the new file. */
static int create_name(struct request *request, name_creator *create, uint32_t type) {
    int directory = pin_node(request->in.nodeid);
    if (directory < 0) return directory;
    int result = idempotent_result(request, create(request, directory), EEXIST);
    if (result == 0) log_creation(request->in.pid, (uint32_t)request->in.nodeid, directory, request->name);
    if (result == 0) result = reply_with_new_entry(request, directory, type);
    unpin_node(request->in.nodeid);
    return result;
}

static int make_symlink(const struct request *request, int directory) {
    return symlinkat(request->second_name, directory, request->name);
}

int do_symlink(struct request *request) {
    return create_name(request, make_symlink, S_IFLNK);
}

static int make_directory(const struct request *request, int directory) {
    const struct fuse_mkdir_in *in = (const void *)request->argument;
    return mkdirat(directory, request->name, apply_umask(directory, in->mode & 07777, in->umask));
}

int do_mkdir(struct request *request) {
    return create_name(request, make_directory, S_IFDIR);
}

static int make_special(const struct request *request, int directory) {
    const struct fuse_mknod_in *in = (const void *)request->argument;
    return mknodat(directory, request->name, apply_umask(directory, in->mode, in->umask), in->rdev);
}

int do_mknod(struct request *request) {
    const struct fuse_mknod_in *in = (const void *)request->argument;
    return create_name(request, make_special, (in->mode & S_IFMT) ?: S_IFREG);
}

static int make_link(const struct request *request, int directory) {
    const struct fuse_link_in *in = (const void *)request->argument;
    int file = pin_node(in->oldnodeid);
    if (file < 0) {
        errno = -file;
        return -1;
    }
    int result = linkat(AT_FDCWD, proc_path(file), directory, request->name, AT_SYMLINK_FOLLOW);
    int error = errno;
    unpin_node(in->oldnodeid);
    errno = error;
    return result;
}

int do_link(struct request *request) {
    const struct fuse_link_in *in = (const void *)request->argument;
    return create_name(request, make_link, type_of_node(in->oldnodeid));
}

/*
 * Pins (keeps open the descriptor of) a file that is about to lose its name. The file may still be in use,
 * and could not be reopened afterward. Returns the FUSE node ID, or 0.
 */
static uint32_t pin_by_name(int directory, const char *name) {
    struct stat file;
    uint32_t id = fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? find_node(&file) : 0;
    return id != 0 && pin_node(id) >= 0 ? id : 0;
}

static void unpin_after_unlink(uint32_t id, bool is_unlinked) {
    if (id == 0) return;
    if (is_unlinked) rename_node(id, parent_of_node(id), "");
    unpin_node(id);
}

int do_unlink(struct request *request) {
    int directory = pin_node(request->in.nodeid);
    if (directory < 0) return directory;
    uint32_t pinned = pin_by_name(directory, request->name);
    int flags = request->in.opcode == FUSE_RMDIR ? AT_REMOVEDIR : 0;
    int result = idempotent_result(request, unlinkat(directory, request->name, flags), ENOENT);
    if (result == 0) log_removal(request->in.pid, (uint32_t)request->in.nodeid, request->name, pinned);
    unpin_after_unlink(pinned, result == 0);
    unpin_node(request->in.nodeid);
    return result;
}

static uint64_t inode_at(int directory, const char *name) {
    struct stat file;
    return fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? file.st_ino : 0;
}

/*
 * Performs RENAME_EXCHANGE at most once, because repeating the request after a worker crash would reverse the
 * exchange.
 */
static int exchange_once(const struct request *request, int from, int to) {
    uint64_t number = inode_at(from, request->name);
    if (request->is_in_doubt && request->in_flight->prior_state != 0 &&
        request->in_flight->prior_state != number)
        return 0;
    request->in_flight->prior_state = number;
    return renameat2(from, request->name, to, request->second_name, RENAME_EXCHANGE);
}

static void update_node_name(int directory, uint32_t id, const char *name) {
    struct stat file;
    uint32_t node = fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? find_node(&file) : 0;
    if (node != 0) rename_node(node, id, name);
}

static int rename_between(struct request *request, int from, int to, uint32_t new_parent, uint32_t flags) {
    bool exchanged = (flags & RENAME_EXCHANGE) != 0;
    uint32_t replaced = exchanged ? 0 : pin_by_name(to, request->second_name);
    int result = exchanged ? exchange_once(request, from, to)
                           : renameat2(from, request->name, to, request->second_name, flags);
    result = idempotent_result(request, result, ENOENT);
    uint32_t parent = (uint32_t)request->in.nodeid, pid = request->in.pid;
    if (result == 0 && exchanged) mark_unloggable(pid);
    if (result == 0 && replaced != 0) log_removal(pid, new_parent, request->second_name, replaced);
    if (result == 0 && !exchanged)
        log_rename(pid, parent, request->name, new_parent, to, request->second_name);
    unpin_after_unlink(replaced, result == 0);
    if (result != 0) return result;
    update_node_name(to, new_parent, request->second_name);
    if (exchanged) update_node_name(from, (uint32_t)request->in.nodeid, request->name);
    return 0;
}

int do_rename(struct request *request) {
    const struct fuse_rename2_in *in = (const void *)request->argument; /* starts like fuse_rename_in */
    uint32_t flags = request->in.opcode == FUSE_RENAME2 ? in->flags : 0;
    int from = pin_node(request->in.nodeid);
    if (from < 0) return from;
    int to = pin_node(in->newdir);
    int result = to < 0 ? to : rename_between(request, from, to, (uint32_t)in->newdir, flags);
    if (to >= 0) unpin_node(in->newdir);
    unpin_node(request->in.nodeid);
    return result;
}

/* Handles FUSE_CREATE and FUSE_TMPFILE. */
int do_create(struct request *request) {
    const struct fuse_create_in *in = (const void *)request->argument;
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } *out = (void *)request->reply->body;
    bool temporary = request->in.opcode == FUSE_TMPFILE;
    int directory = pin_node(request->in.nodeid);
    if (directory < 0) return directory;
    int flags = home_open_flags(in->flags) | (temporary ? O_TMPFILE : O_CREAT | O_NOFOLLOW | O_NONBLOCK);
    if (!temporary && !request->is_in_doubt) flags |= (int)in->flags & O_EXCL;
    bool is_new = !temporary && inode_at(directory, request->name) == 0;
    mode_t mode = apply_umask(directory, in->mode & 07777, in->umask);
    int file = openat(directory, temporary ? "." : request->name, flags, mode);
    int result = file < 0 ? -errno : 0;
    if (file >= 0 && is_new)
        log_creation(request->in.pid, (uint32_t)request->in.nodeid, directory, request->name);
    int node = file < 0 ? -1 : reopen(file, O_PATH);
    if (file >= 0 && node < 0) result = -errno;
    if (node >= 0)
        result = make_entry(&out->entry, node, (uint32_t)request->in.nodeid, temporary ? "" : request->name);
    unpin_node(request->in.nodeid);
    if (result == 0 && !S_ISREG(out->entry.attr.mode)) result = -ENXIO;
    if (result == 0)
        return fill_open_reply(&out->open, request->in.pid, (uint32_t)out->entry.nodeid, file, in->flags)
                   ?: (int)sizeof *out;
    if (file >= 0) close(file);
    return result;
}
