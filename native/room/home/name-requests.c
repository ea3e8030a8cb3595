/* Requests that find, make, rename and remove names. */
#include "room/home/entries.h"
#include "room/home/handles.h"
#include "room/home/name-journal.h"
#include "room/home/nodes.h"
#include "room/home/requests.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* What a killed worker may have done has left this error. */
static int settle(const struct request *request, int result, int trace) {
    if (result >= 0 || (request->doubtful && errno == trace)) return 0;
    return -errno;
}

static int answer_entry(struct request *request, int directory) {
    struct fuse_entry_out *entry = (void *)request->answer->body;
    int error = find_entry(entry, directory, (uint32_t)request->in.nodeid, request->name);
    return error < 0 ? error : (int)sizeof *entry;
}

/* Without a name, so that it stays open: none leads to it. */
static int answer_top(struct request *request) {
    struct fuse_entry_out *entry = (void *)request->answer->body;
    int error = make_entry(entry, reopen(top_descriptor(), O_PATH), FUSE_ROOT_ID, "");
    return error < 0 ? error : (int)sizeof *entry;
}

int do_lookup(struct request *request) {
    if (request->in.nodeid == FUSE_ROOT_ID && strcmp(request->name, TOP_NAME) == 0)
        return answer_top(request);
    int directory = take_node(request->in.nodeid);
    if (directory < 0) return directory;
    int result = answer_entry(request, directory);
    put_node(request->in.nodeid);
    return result;
}

/* What makes the name in that directory, and returns as a system call does. */
typedef int make_name(const struct request *request, int directory);

static int make(struct request *request, make_name *make_it) {
    int directory = take_node(request->in.nodeid);
    if (directory < 0) return directory;
    int result = settle(request, make_it(request, directory), EEXIST);
    if (result == 0) note_made(request->in.pid, (uint32_t)request->in.nodeid, directory, request->name);
    if (result == 0) result = answer_entry(request, directory);
    put_node(request->in.nodeid);
    return result;
}

static int make_symlink(const struct request *request, int directory) {
    return symlinkat(request->second, directory, request->name);
}

int do_symlink(struct request *request) {
    return make(request, make_symlink);
}

static int make_directory(const struct request *request, int directory) {
    const struct fuse_mkdir_in *in = (const void *)request->argument;
    return mkdirat(directory, request->name, in->mode & 07777);
}

int do_mkdir(struct request *request) {
    return make(request, make_directory);
}

static int make_special(const struct request *request, int directory) {
    const struct fuse_mknod_in *in = (const void *)request->argument;
    return mknodat(directory, request->name, in->mode, in->rdev);
}

int do_mknod(struct request *request) {
    return make(request, make_special);
}

static int make_link(const struct request *request, int directory) {
    const struct fuse_link_in *in = (const void *)request->argument;
    int file = take_node(in->oldnodeid);
    if (file < 0) {
        errno = -file;
        return -1;
    }
    int result = linkat(AT_FDCWD, proc_path(file), directory, request->name, AT_SYMLINK_FOLLOW);
    int error = errno;
    put_node(in->oldnodeid);
    errno = error;
    return result;
}

int do_link(struct request *request) {
    return make(request, make_link);
}

/* A file that loses its name may be in use: it is held open, since nothing leads back to it. */
static uint32_t hold_named(int directory, const char *name) {
    struct stat file;
    uint32_t id = fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? find_node(&file) : 0;
    return id != 0 && take_node(id) >= 0 ? id : 0;
}

static void let_go(uint32_t id, bool nameless) {
    if (id == 0) return;
    if (nameless) rename_node(id, parent_of_node(id), "");
    put_node(id);
}

int do_unlink(struct request *request) {
    int directory = take_node(request->in.nodeid);
    if (directory < 0) return directory;
    uint32_t held = hold_named(directory, request->name);
    int flags = request->in.opcode == FUSE_RMDIR ? AT_REMOVEDIR : 0;
    int result = settle(request, unlinkat(directory, request->name, flags), ENOENT);
    if (result == 0) note_removed(request->in.pid, (uint32_t)request->in.nodeid, request->name, held);
    let_go(held, result == 0);
    put_node(request->in.nodeid);
    return result;
}

static uint64_t number_at(int directory, const char *name) {
    struct stat file;
    return fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? file.st_ino : 0;
}

/* Done twice, an exchange would be undone. */
static int exchange(const struct request *request, int from, int to) {
    uint64_t number = number_at(from, request->name);
    if (request->doubtful && request->work->before != 0 && request->work->before != number) return 0;
    request->work->before = number;
    return (int)syscall(SYS_renameat2, from, request->name, to, request->second, RENAME_EXCHANGE);
}

static void note_name(int directory, uint32_t id, const char *name) {
    struct stat file;
    uint32_t node = fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 ? find_node(&file) : 0;
    if (node != 0) rename_node(node, id, name);
}

static int rename_between(struct request *request, int from, int to, uint32_t new_parent, uint32_t flags) {
    bool exchanged = (flags & RENAME_EXCHANGE) != 0;
    uint32_t replaced = exchanged ? 0 : hold_named(to, request->second);
    int result = exchanged ? exchange(request, from, to)
                           : (int)syscall(SYS_renameat2, from, request->name, to, request->second, flags);
    result = settle(request, result, ENOENT);
    uint32_t parent = (uint32_t)request->in.nodeid, pid = request->in.pid;
    if (result == 0 && replaced != 0) note_removed(pid, new_parent, request->second, replaced);
    if (result == 0 && !exchanged) note_moved(pid, parent, request->name, new_parent, to, request->second);
    let_go(replaced, result == 0);
    if (result != 0) return result;
    note_name(to, new_parent, request->second);
    if (exchanged) note_name(from, (uint32_t)request->in.nodeid, request->name);
    return 0;
}

int do_rename(struct request *request) {
    const struct fuse_rename2_in *in = (const void *)request->argument; /* begins as fuse_rename_in does */
    uint32_t flags = request->in.opcode == FUSE_RENAME2 ? in->flags : 0;
    int from = take_node(request->in.nodeid);
    if (from < 0) return from;
    int to = take_node(in->newdir);
    int result = to < 0 ? to : rename_between(request, from, to, (uint32_t)in->newdir, flags);
    if (to >= 0) put_node(in->newdir);
    put_node(request->in.nodeid);
    return result;
}

/* FUSE_CREATE and FUSE_TMPFILE. */
int do_create(struct request *request) {
    const struct fuse_create_in *in = (const void *)request->argument;
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } *out = (void *)request->answer->body;
    bool temporary = request->in.opcode == FUSE_TMPFILE;
    int directory = take_node(request->in.nodeid);
    if (directory < 0) return directory;
    int flags = flags_to_open(in->flags) | (temporary ? O_TMPFILE : O_CREAT | O_NOFOLLOW | O_NONBLOCK);
    if (!temporary && !request->doubtful) flags |= (int)in->flags & O_EXCL;
    bool fresh = !temporary && number_at(directory, request->name) == 0;
    int file = openat(directory, temporary ? "." : request->name, flags, in->mode & 07777);
    int result = file < 0 ? -errno : 0;
    if (file >= 0 && fresh)
        note_made(request->in.pid, (uint32_t)request->in.nodeid, directory, request->name);
    int node = file < 0 ? -1 : reopen(file, O_PATH);
    if (node >= 0)
        result = make_entry(&out->entry, node, (uint32_t)request->in.nodeid, temporary ? "" : request->name);
    put_node(request->in.nodeid);
    if (result == 0 && !S_ISREG(out->entry.attr.mode)) result = -ENXIO;
    if (result == 0)
        return answer_open(&out->open, request->in.pid, (uint32_t)out->entry.nodeid, file, in->flags)
                   ?: (int)sizeof *out;
    if (file >= 0) close(file);
    return result;
}
