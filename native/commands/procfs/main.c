/*
 * krg-procfs DIRECTORY | --serve DESCRIPTOR: a FUSE server for the live, cluster-wide /proc. The first form
 * mounts the file system, and the second form serves an already mounted /dev/fuse descriptor. The data comes
 * from "views", the local agent's snapshots of all processes. The server is idle without readers, and an
 * unresponsive machine delays a reader by at most one second.
 *
 * Written in C without libfuse, so that a request costs only two system calls; top makes thousands of
 * requests. See docs/design/pids-and-proc.md.
 */
#include "base/files/text-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "commands/cluster-proc/encoded-owner.h"
#include "commands/cluster-proc/fuse-mount.h"
#include "commands/procfs/procfs.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { FUSE_MINOR = 31 }; /* no newer feature is used */

/*
 * How long the kernel caches the existence of a process. If the process exits within this time, reads fail as
 * they do in the real /proc.
 */
static const uint64_t ENTRY_TTL_S = 1;
/*
 * How long the kernel caches a file's size. The kernel fetches the size on every open, and the value needs to
 * last only until the read.
 */
static const uint32_t SIZE_TTL_NS = 200000000;

enum { MAX_FILE_BYTES = 262144 };

/* False for a user's private mount, which shows only what the agent has given to that user's krgtop. */
static bool is_shared_mount;

static struct node decode_node(uint64_t number) {
    return number == FUSE_ROOT_ID ? (struct node){.kind = NODE_DIRECTORY} : node_of(number);
}

static void reply(int device, const struct fuse_in_header *request, int error, const void *bytes,
                  size_t size) {
    struct fuse_out_header header = {.len = (uint32_t)(sizeof header + (error == 0 ? size : 0)),
                                     .error = -error,
                                     .unique = request->unique};
    struct iovec parts[2] = {{&header, sizeof header}, {(void *)(uintptr_t)bytes, size}};
    /* Errors are ignored. ENOENT means that the requesting process was killed meanwhile. */
    ssize_t written = writev(device, parts, error == 0 && size > 0 ? 2 : 1);
    (void)written;
}

static void handle_init(int device, const struct fuse_in_header *request, const struct fuse_init_in *offer) {
    struct fuse_init_out response = {.major = FUSE_KERNEL_VERSION,
                                     .minor = FUSE_MINOR,
                                     .max_readahead = offer->max_readahead,
                                     .max_write = 4096,
                                     .time_gran = 1};
    response.flags = offer->flags & (FUSE_DO_READDIRPLUS | FUSE_PARALLEL_DIROPS | FUSE_AUTO_INVAL_DATA);
    response.max_background = 16;
    response.congestion_threshold = 12;
    reply(device, request, 0, &response, sizeof response);
}

/*
 * Sets the file's size, and the times: the time of the view for a file of a process, otherwise the current
 * time. A changed mtime makes the kernel drop its cached contents (FUSE_AUTO_INVAL_DATA).
 */
static int fill_size_and_times(struct node node, struct fuse_attr *attributes) {
    static char buffer[MAX_FILE_BYTES];
    struct timespec time = live_time();
    const char *text;
    size_t length = 0;
    if (node.pid == 0) clock_gettime(CLOCK_REALTIME, &time);
    attributes->mtime = attributes->ctime = attributes->atime = (uint64_t)time.tv_sec;
    attributes->mtimensec = attributes->ctimensec = attributes->atimensec = (uint32_t)time.tv_nsec;
    if (!is_shared_mount && node.pid != 0) {
        time = encode_owner(attributes->uid, attributes->gid);
        attributes->atime = (uint64_t)time.tv_sec;
        attributes->atimensec = (uint32_t)time.tv_nsec;
    }
    if (!S_ISREG(attributes->mode)) return 0;
    int error = read_node(node, buffer, sizeof buffer, &text, &length);
    attributes->size = length;
    return error;
}

static int fill_entry(struct node node, struct fuse_entry_out *entry) {
    memset(entry, 0, sizeof *entry);
    entry->nodeid = node_number(node);
    int error = describe_node(node, &entry->attr);
    if (error == 0) error = fill_size_and_times(node, &entry->attr);
    if (S_ISREG(entry->attr.mode)) entry->attr_valid_nsec = SIZE_TTL_NS;
    else entry->entry_valid = entry->attr_valid = ENTRY_TTL_S;
    return error;
}

/*
 * Returns EACCES if the agent hides `node` from the thread behind a request. The kernel caches neither the
 * lookup of a regular file nor the target of a link, so every access to process data passes this check.
 */
static int check_reader(const struct fuse_in_header *request, struct node node) {
    struct fuse_attr attributes;
    if (!is_shared_mount || node.pid == 0 || describe_node(node, &attributes) != 0) return 0;
    const bool is_private =
        S_ISLNK(attributes.mode) ? request->opcode == FUSE_READLINK : (attributes.mode & S_IROTH) == 0;
    /* The kernel checks the mode only at open(2), but a lookup already reveals the size of the contents. */
    if (is_private && S_ISREG(attributes.mode) && request->uid != 0 && request->uid != attributes.uid)
        return EACCES;
    const bool is_foreign = request->uid != 0 && request->uid != attributes.uid;
    const uint32_t public_data = is_foreign ? OTHER_USERS_DATA : 0;
    return may_reader_access(request->pid, request->uid, is_private ? machine_of(node) : public_data)
               ? 0
               : EACCES;
}

static void handle_lookup(int device, const struct fuse_in_header *request, const char *name) {
    struct fuse_entry_out entry;
    struct node found;
    int error = find_entry(decode_node(request->nodeid), name, &found);
    if (error == 0) error = check_reader(request, found);
    if (error == 0) error = fill_entry(found, &entry);
    if (error == ENOENT && decode_node(request->nodeid).pid != 0) {
        /*
         * The entries below a process rarely change, so let the kernel cache the negative lookup briefly.
         * pstree, for example, looks for eight files under the missing `ns` directory.
         */
        memset(&entry, 0, sizeof entry);
        entry.entry_valid = ENTRY_TTL_S;
        error = 0;
    }
    reply(device, request, error, &entry, sizeof entry);
}

static void handle_getattr(int device, const struct fuse_in_header *request) {
    struct fuse_attr_out response = {.attr_valid_nsec = SIZE_TTL_NS};
    struct node node = decode_node(request->nodeid);
    int error = describe_node(node, &response.attr);
    if (error == 0) error = fill_size_and_times(node, &response.attr);
    if (request->nodeid == FUSE_ROOT_ID) response.attr.ino = FUSE_ROOT_ID;
    reply(device, request, error, &response, sizeof response);
}

/*
 * After one ENOSYS reply to OPEN, the kernel opens and closes files without
 * contacting the server, which halves the number of requests. OPENDIR still gets a reply, because the kernel
 * would otherwise list directories from its cache.
 */
static void handle_open(int device, const struct fuse_in_header *request) {
    struct fuse_open_out response = {.fh = 0};
    reply(device, request, request->opcode == FUSE_OPEN ? ENOSYS : 0, &response, sizeof response);
}

static void handle_read(int device, const struct fuse_in_header *request,
                        const struct fuse_read_in *read_in) {
    static char buffer[MAX_FILE_BYTES];
    const char *text = buffer;
    size_t length = 0;
    int error = read_node(decode_node(request->nodeid), buffer, sizeof buffer, &text, &length);
    size_t from = read_in->offset < length ? read_in->offset : length;
    size_t count = length - from < read_in->size ? length - from : read_in->size;
    reply(device, request, error, text + from, count);
}

static void handle_readlink(int device, const struct fuse_in_header *request) {
    char target[4096];
    int error = check_reader(request, decode_node(request->nodeid));
    if (error == 0) error = read_node_link(decode_node(request->nodeid), request->uid, target, sizeof target);
    reply(device, request, error, target, error == 0 ? strlen(target) : 0);
}

/* Appends an entry to a READDIR or READDIRPLUS reply. Returns false if the entry does not fit. */
static bool append_dirent(char *list, size_t capacity, size_t *used, const char *name, struct node node,
                          uint64_t cookie, bool plus) {
    struct fuse_entry_out entry;
    size_t name_length = strlen(name), head = plus ? sizeof entry : 0;
    size_t size = (head + sizeof(struct fuse_dirent) + name_length + 7) & ~(size_t)7;
    if (*used + size > capacity) return false;
    memset(&entry, 0, sizeof entry);
    /*
     * Node ID 0 returns only the name, without attributes. This applies to processes that have exited, and to
     * regular files, whose size would have to be computed although few readers need it.
     */
    if (describe_node(node, &entry.attr) != 0 || S_ISREG(entry.attr.mode) ||
        (plus && fill_entry(node, &entry) != 0))
        entry.nodeid = 0;
    struct fuse_dirent plain = {.ino = node_number(node),
                                .off = cookie,
                                .namelen = (uint32_t)name_length,
                                .type = entry.attr.mode >> 12 & 15};
    char *at = list + *used;
    memset(at, 0, size);
    if (plus) memcpy(at, &entry, sizeof entry);
    memcpy(at + head, &plain, sizeof plain);
    memcpy(at + head + sizeof plain, name, name_length);
    *used += size;
    return true;
}

static void handle_readdir(int device, const struct fuse_in_header *request,
                           const struct fuse_read_in *read_in, bool plus) {
    static char list[65536];
    size_t used = 0, capacity = read_in->size < sizeof list ? read_in->size : sizeof list;
    uint64_t cookie = read_in->offset;
    char name[300];
    struct node found;
    if (is_shared_mount && !may_reader_access(request->pid, request->uid, 0)) {
        reply(device, request, EACCES, NULL, 0);
        return;
    }
    const int error = check_listing(decode_node(request->nodeid));
    while (error == 0 && next_entry(decode_node(request->nodeid), &cookie, name, sizeof name, &found))
        if (!append_dirent(list, capacity, &used, name, found, cookie, plus)) break;
    reply(device, request, error, list, used);
}

static void handle_statfs(int device, const struct fuse_in_header *request) {
    struct fuse_statfs_out response = {.st = {.bsize = 4096, .frsize = 4096, .namelen = 255}};
    reply(device, request, 0, &response, sizeof response);
}

static void dispatch_request(int device, const struct fuse_in_header *request, const void *payload) {
    switch (request->opcode) {
    case FUSE_INIT: handle_init(device, request, payload); return;
    case FUSE_LOOKUP: handle_lookup(device, request, payload); return;
    case FUSE_GETATTR: handle_getattr(device, request); return;
    case FUSE_OPEN:
    case FUSE_OPENDIR: handle_open(device, request); return;
    case FUSE_READ: handle_read(device, request, payload); return;
    case FUSE_READLINK: handle_readlink(device, request); return;
    case FUSE_READDIR: handle_readdir(device, request, payload, false); return;
    case FUSE_READDIRPLUS: handle_readdir(device, request, payload, true); return;
    case FUSE_STATFS: handle_statfs(device, request); return;
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR: reply(device, request, 0, NULL, 0); return;
    /* after ENOSYS, the kernel stops sending this request type */
    default: reply(device, request, ENOSYS, NULL, 0); return;
    }
}

/* Detaches mounts left by an earlier krg-procfs. Processes that still use such a mount keep it. */
static void detach_old_mounts(const char *directory) {
    while (umount2(directory, MNT_DETACH) == 0) continue;
    if (mkdir(directory, 0555) != 0 && errno != EEXIST) die(EXIT_REFUSED, "cannot create %s: %m", directory);
}

static int mount_view(const char *directory) {
    detach_old_mounts(directory);
    int device = mount_fuse_view(directory);
    if (device < 0) die(EXIT_REFUSED, "cannot mount the cluster's /proc at %s with /dev/fuse: %m", directory);
    return device;
}

int main(int argc, char **argv) {
    program_name = "krg-procfs";
    long device;
    bool mounted = argc == 3 && strcmp(argv[1], "--serve") == 0 && parse_number(argv[2], 0, 1 << 20, &device);
    if (!mounted && (argc != 2 || argv[1][0] != '/'))
        die(EXIT_USAGE, "usage: krg-procfs ABSOLUTE_DIRECTORY, or krg-procfs --serve FUSE_DESCRIPTOR");
    signal(SIGPIPE, SIG_IGN);
    is_shared_mount = !mounted;
    if (!mounted) device = mount_view(argv[1]);
    confine_server((int)device);
    serve_requests((int)device, dispatch_request);
}
