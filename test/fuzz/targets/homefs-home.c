/*
 * Fuzzes the FUSE requests that a remote node sends to the file server on the home node, against a small tree
 * of real files. Each message of the input is a u8 opcode, a u8 node ID, a u8 tree PID, a u8 request ID (odd:
 * resent) and the argument. The opcodes of `enum event` stand for the local agent and the server's threads.
 *
 * Links: homefs
 * Replaces: allocate_shared init_fanotify_groups init_event_queue fanotify_indicator reply_to_agent
 * Replaces: notify_agent
 * Covers: sandbox/homefs/home/requests.c sandbox/homefs/home/attribute-requests.c
 * sandbox/homefs/home/directory-requests.c Covers: sandbox/homefs/home/file-requests.c
 * sandbox/homefs/home/name-requests.c sandbox/homefs/home/entries.c sandbox/homefs/home/inodes.c Covers:
 * sandbox/homefs/home/handles.c sandbox/homefs/home/replies.c sandbox/homefs/home/locks.c
 * sandbox/homefs/home/mapped-files.c Covers: sandbox/homefs/home/shadow-locks.c
 * sandbox/homefs/home/page-twins.c sandbox/homefs/home/lock-conflicts.c Covers:
 * sandbox/homefs/home/special-files.c sandbox/homefs/home/deadlock-probes.c Covers:
 * sandbox/homefs/home/content-log.c sandbox/homefs/home/name-log.c
 */
#include "sandbox/homefs/home/locks.c"

#include "base/agent/control.h"
#include "isolation.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/requests.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/special-files.h"
#include "sandbox/homefs/home/undo-log.h"

#include <sys/resource.h>

enum event {
    EVENT_SAVEPOINT = 60,
    EVENT_ROLLBACK,
    EVENT_RETRY_LOCKS,
    EVENT_INCOMING_PROCESS,
    EVENT_CHECK_DEADLOCKS,
    EVENT_PROBE,
};
enum { HOME_NODE = 2 };

/* The files in the home's /, which get the node IDs from 3 on, and the handles from 1 on. */
static const char *const FILES[] = {"a", "b", "c", "e"};

void *__wrap_allocate_shared(size_t size, bool survives_reset) {
    return map_for_input(size);
}

/* Closing a fanotify group takes milliseconds, so no file is watched. */
bool __wrap_init_fanotify_groups(void) {
    return true;
}

bool __wrap_init_event_queue(void) {
    return true;
}

int __wrap_fanotify_indicator(void) {
    return -1;
}

void __wrap_reply_to_agent(enum frame_type type, const void *message) {
}

void __wrap_notify_agent(enum frame_type type, const void *message) {
}

static void execute(struct fuse_in_header in, const void *argument, size_t size) {
    static struct reply_buffer reply;
    char *copy = calloc(size + 1, 1);
    struct request request = {
        .in = in, .argument = memcpy(copy, argument, size), .size = size, .reply = &reply};
    if (begin_request(&request)) dispatch_request(&request);
    free(copy);
}

static void look_up(uint64_t directory, const char *name) {
    execute((struct fuse_in_header){.opcode = FUSE_LOOKUP, .nodeid = directory}, name, strlen(name) + 1);
}

static void open_node(uint32_t opcode, uint64_t node) {
    const struct fuse_open_in argument = {.flags = O_RDWR};
    execute((struct fuse_in_header){.opcode = opcode, .nodeid = node}, &argument, sizeof argument);
}

/* A low descriptor limit makes the inode table close and reopen its descriptors. */
static void recover_nodes_with_few_descriptors(void) {
    struct rlimit limit;
    REQUIRE(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){16, limit.rlim_max});
    recover_nodes();
    setrlimit(RLIMIT_NOFILE, &limit);
}

static void start_server(void) {
    REQUIRE(mkdir("empty", 0755) == 0 && mkdir("home", 0755) == 0 && mkdir("home/d", 0755) == 0);
    REQUIRE(symlink("a", "home/l") == 0 && init_invalidation());
    init_hidden_paths();
    add_hidden_path(INPUT_DIRECTORY "/home/h", 0);
    init_nodes(open("home", O_PATH), open("empty", O_PATH));
    init_handles();
    init_lock_owners();
    init_replies();
    init_special_files(getuid());
    init_undo_log(AT_FDCWD);
    recover_nodes_with_few_descriptors();
    recover_handles();
    REQUIRE(fchdir(proc_directory()) == 0);
    look_up(FUSE_ROOT_ID, HOME_ROOT_NAME);
    for (size_t i = 0; i < sizeof FILES / sizeof *FILES; i++) {
        int file = openat(home_root_descriptor(), FILES[i], O_WRONLY | O_CREAT, 0644);
        REQUIRE(write(file, "contents", 8) == 8 && close(file) == 0);
        look_up(HOME_NODE, FILES[i]);
        open_node(FUSE_OPEN, HOME_NODE + 1 + i);
    }
    open_node(FUSE_OPENDIR, HOME_NODE);
    look_up(HOME_NODE, "d");
    look_up(HOME_NODE, "l");
}

static void set_savepoint(uint32_t pid) {
    struct frame frame = {.type = FRAME_SAVEPOINT};
    frame.payload =
        pack_control(CONTROL(tree_savepoint, .pid = pid, .savepoint = latest_savepoint() + 1), &frame.size);
    handle_savepoint_frame(&frame);
}

static void roll_back(uint32_t pid, uint64_t savepoint) {
    run_rollback(&(Rollback){.tree = &(TreeSavepoint){.pid = pid, .savepoint = savepoint}});
}

static void check_deadlocks(void) {
    for (int i = 0; i < MAX_WAITERS; i++) waiters[i].check_at_us = 0;
    retry_waiters_locked();
    send_probes();
}

/*
 * Plays another file server's deadlock probe. No input can guess an inode number or a time, so `fields`
 * follows a valid probe for the given file and waiting request. The last value of a protobuf field wins.
 */
static void receive_probe(uint64_t node, const struct lock_waiter *origin, struct reader *fields) {
    DeadlockProbe *probe =
        CONTROL(deadlock_probe, .request = origin->request.in.unique, .since_us = origin->since_us);
    size_t size;
    identify_node(node, &probe->dev, &probe->inode);
    unsigned char *payload = pack_control(probe, &size);
    struct frame frame = {.type = FRAME_DEADLOCK_PROBE, .size = size + bytes_left(fields)};
    frame.payload = payload = realloc(payload, frame.size);
    read_field(fields, payload + size, bytes_left(fields));
    handle_deadlock_probe(&frame);
}

static void play(struct reader input) {
    start_server();
    for (struct reader message; next_message(&input, &message);) {
        struct fuse_in_header in = {.opcode = read_u8(&message)};
        in.nodeid = (uint64_t)(int8_t)read_u8(&message);
        in.pid = (uint32_t)(int8_t)read_u8(&message) & UNKNOWN_TREE;
        in.unique = read_u8(&message);
        if (in.unique % 2 == 1) in.unique ^= RESEND_BIT | 1;
        switch (in.opcode) {
        case EVENT_SAVEPOINT: set_savepoint(in.pid); break;
        case EVENT_ROLLBACK: roll_back(in.pid, in.nodeid); break;
        case EVENT_RETRY_LOCKS: retry_waiters_locked(); break;
        case EVENT_INCOMING_PROCESS: add_incoming_process(in.pid); break;
        case EVENT_CHECK_DEADLOCKS: check_deadlocks(); break;
        case EVENT_PROBE: receive_probe(in.nodeid, &waiters[in.pid % MAX_WAITERS], &message); break;
        default: execute(in, message.pos, bytes_left(&message));
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
