/*
 * Fuzzes the requests of a compromised FUSE client to the mounter. The mounts are simulated. The mounter must
 * create only nosuid, nodev mounts, keep its table consistent, and leak no descriptor. Each message of the
 * input is a u8 type, a u32 with one bit for each simulated call that fails, a u32 connection, a u8 device, a
 * u8 directory and a u64 stub.
 *
 * Links: homefs
 * Replaces: create_file_system mount_context make_mount clone_mount attach_mount open_mount_point
 * Replaces: drop_unused_dentries open_by_handle_at setns setresuid send_with_fd
 * Covers: sandbox/homefs/remote/mounter.c
 */
#include "sandbox/homefs/remote/mounter.c"

#define connection frame_connection /* base/agent/frames.h has a structure of the same name */
#include "isolation.h"
#undef connection

enum { USER_ID = 1000 };
/* One request can fill the whole table with nested mounts, which takes seconds with the instrumentation. */
enum { MAX_DESCRIPTORS = 32 };

static uint32_t failures;
static uid_t current_user;

/* Returns a new descriptor, or fails as the input demands. EINVAL also means that a mount is detached. */
static int simulate_open(void) {
    const bool fails = failures % 2 == 1;
    failures /= 2;
    const int fd = open(INPUT_DIRECTORY, O_PATH);
    if (!fails && fd < MAX_DESCRIPTORS) return fd;
    close(fd);
    errno = fails ? EINVAL : EMFILE;
    return -1;
}

int __wrap_create_file_system(const char *type, const char *const *options) {
    return 0;
}

int __wrap_mount_context(int context, unsigned attributes) {
    REQUIRE((attributes & MOUNT_ATTR_NOSUID) != 0 && (attributes & MOUNT_ATTR_NODEV) != 0);
    return simulate_open();
}

int __wrap_make_mount(const char *type, unsigned attributes, const char *const *options) {
    return __wrap_mount_context(0, attributes);
}

int __wrap_clone_mount(int directory, const char *path, bool recursive) {
    REQUIRE(fcntl(directory, F_GETFD) >= 0);
    return simulate_open();
}

bool __wrap_attach_mount(int mount, int mount_point) {
    close(mount);
    return close(mount_point) == 0 && close(simulate_open()) == 0;
}

int __wrap_open_mount_point(int directory, const char *path) {
    return simulate_open();
}

bool __wrap_drop_unused_dentries(int mount) {
    return true;
}

int __wrap_open_by_handle_at(int mount, struct file_handle *handle, int flags) {
    REQUIRE(current_user == USER_ID);
    return simulate_open();
}

int __wrap_setns(int namespace, int type) {
    return 0;
}

int __wrap_setresuid(uid_t real, uid_t effective, uid_t saved) {
    current_user = effective;
    return 0;
}

int __wrap_send_with_fd(int socket, const void *message, size_t size, int fd) {
    return 0;
}

/* Counts the open descriptors that belong to no mount and no connection. */
static int count_other_descriptors(void) {
    int count = 0;
    for (int fd = 0; fd < MAX_DESCRIPTORS; fd++) count += fcntl(fd, F_GETFD) >= 0;
    for (int i = 0; i < MAX_MOUNTS; i++) count -= mounts[i].is_used;
    return count - (int)connection_count;
}

static void play_request(struct reader *message) {
    struct mounter_message request = {.type = read_u8(message)};
    failures = read_u32(message);
    request.connection = read_u32(message);
    request.device = read_u8(message);
    request.directory = read_u8(message);
    request.entry.nodeid = read_u64(message);
    if (request.type == MOUNTER_MOUNT) REQUIRE(handle_mount(&request) <= 0 && current_user == 0);
    else release_detached(request.entry.nodeid);
}

static void play(struct reader input) {
    sandbox = &(struct sandbox_config){.name = "fuzz", .user = &(struct user){.uid = USER_ID}};
    setup.proc = proc_directory();
    sys = -1;
    fuse_path = creat("fuse", 0600);
    REQUIRE(add_connection(ROOT_DEVICE, simulate_open(), -1));
    mounts[0] = (struct mount){.is_used = true, .fd = simulate_open()};
    const int others = count_other_descriptors();
    for (struct reader message; next_message(&input, &message);) play_request(&message);
    REQUIRE(count_other_descriptors() == others);
    for (const struct mount *at = mounts; at < mounts + MAX_MOUNTS; at++)
        REQUIRE(!at->is_used || (mounts[at->parent].is_used && at->connection < connection_count));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
