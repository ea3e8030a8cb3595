/*
 * Entry point of `krg-homefs home`, the file server on the home node. One server serves this node's files to
 * one sandbox, that is, to one user's migrated processes on one remote node. The local agent (krgd) starts
 * and controls the server. After setup as root, the server takes the user's credentials and splits into a
 * supervisor and a restartable worker (see lib/supervisor.h).
 */
#include "homefs/home/home.h"

#include "homefs/home/append-log.h"
#include "homefs/home/cache-invalidation.h"
#include "homefs/home/content-log.h"
#include "homefs/home/exports.h"
#include "homefs/home/handles.h"
#include "homefs/home/hidden-paths.h"
#include "homefs/home/inodes.h"
#include "homefs/home/lock-listener.h"
#include "homefs/home/lock-owners.h"
#include "homefs/home/locks.h"
#include "homefs/home/mask-mounts.h"
#include "homefs/home/name-log.h"
#include "homefs/home/requests.h"
#include "homefs/home/savepoints.h"
#include "homefs/home/server.h"
#include "homefs/home/watches.h"
#include "homefs/protocol.h"
#include "lib/agent-link.h"
#include "lib/errors.h"
#include "lib/pairs.h"
#include "lib/privileges.h"
#include "lib/supervisor.h"

#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The file-related capabilities that a server for root keeps. A server for any other user keeps none. */
static const uint64_t FILE_CAPABILITIES =
    1ULL << CAP_CHOWN | 1ULL << CAP_DAC_OVERRIDE | 1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_FOWNER |
    1ULL << CAP_FSETID | 1ULL << CAP_LINUX_IMMUTABLE | 1ULL << CAP_MKNOD | 1ULL << CAP_SETFCAP;

/* The configuration from the agent's FRAME_LISTEN. */
static struct config {
    bool is_set;
    struct transport_settings transport;
    const char *locks;
    bool has_user;
    struct user user;
    char *hidden[MAX_HIDDEN];
    size_t hidden_count;
    bool exports_only; /* the remote node is untrusted; see exports.h */
    const char *home;  /* the user's home directory */
} config;

static bool parse_config_pair(const char *key, char *value) {
    parse_transport_setting(&config.transport, key, value);
    if (strcmp(key, "locks") == 0) config.locks = value;
    if (strcmp(key, "user") == 0) config.has_user = parse_user(value, &config.user);
    if (strcmp(key, "exports_only") == 0) config.exports_only = true;
    if (strcmp(key, "home") == 0) config.home = value;
    if (strcmp(key, "hide") != 0) return true;
    if (config.hidden_count == MAX_HIDDEN) return fail("too many hidden paths (limit %d)", MAX_HIDDEN);
    config.hidden[config.hidden_count++] = value;
    return true;
}

static void handle_config_frame(void *context, const struct frame *frame) {
    char *key, *value;
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) exit(0);
    if (frame->type != FRAME_LISTEN || config.is_set) return;
    struct pairs pairs = make_pairs(frame->payload, frame->size); /* never freed: `config` points into it */
    while (next_pair(&pairs, &key, &value))
        if (!parse_config_pair(key, value)) report_fatal(failure());
    if (!config.has_user) report_fatal("user= is required");
    config.is_set = true;
}

static void handle_export_frame(const struct frame *frame) {
    char *path, *value;
    struct pairs pairs = make_pairs(frame->payload, frame->size);
    while (next_pair(&pairs, &path, &value))
        if (strcmp(path, "path") == 0) export_path(value);
    free_pairs(&pairs);
    reply_to_agent(FRAME_EXPORT_PATHS, NULL, 0);
}

static void roll_back_changes(const struct frame *frame) {
    struct reader reader = make_reader(frame->payload, frame->size);
    uint64_t departed_ms = frame->type == FRAME_ROLLBACK ? read_u64(&reader) : UINT64_MAX;
    begin_rollback(reader);
    check_rename_conflicts(departed_ms);
    roll_back_contents(departed_ms);
    roll_back_appends();
    roll_back_names(departed_ms);
    finish_rollback(frame->type, reader);
    /* After FRAME_ROLLBACK, unlike FRAME_FENCE, the sandbox stays in use, and its caches are now stale. */
    if (frame->type == FRAME_ROLLBACK) invalidate_all();
}

static void handle_agent_frame(void *context, const struct frame *frame) {
    static char text[FRAME_MAX_BYTES / 2];
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) shut_down_server();
    if (frame->type == FRAME_LOCKS) reply_to_agent(FRAME_LOCKS, text, describe_locks(text, sizeof text));
    if (frame->type == FRAME_EXPORT_PATHS) handle_export_frame(frame);
    if (frame->type == FRAME_SAVEPOINT) {
        handle_savepoint_frame(frame);
        uint64_t savepoint = latest_savepoint();
        reply_to_agent(FRAME_SAVEPOINT, &savepoint, sizeof savepoint);
    }
    if (frame->type == FRAME_FENCE) fence_requests();
    if (frame->type == FRAME_FENCE || frame->type == FRAME_ROLLBACK) roll_back_changes(frame);
    if (frame->type == FRAME_MIGRATION_BEGIN || frame->type == FRAME_MIGRATION_END)
        handle_migration_frame(frame);
}

/* Performs the setup that needs root, and then drops privileges. Runs once, before any worker starts. */
static void init_home(void) {
    umask(0); /* the remote kernel has already applied the requesting process's umask */
    if (!open_listener(&config.transport)) report_fatal(failure());
    if (config.locks != NULL && !open_lock_listener(config.locks))
        report_fatal("cannot listen on the lock handover socket");
    if (!init_invalidation()) report_fatal("cannot watch for file changes: fanotify is unavailable");
    int empty, home_root = mask_files(config.hidden, config.hidden_count, &config.user, &empty);
    if (home_root < 0) report_fatal(failure());
    init_nodes(home_root, empty);
    init_handles();
    init_lock_owners();
    init_savepoints();
    init_append_log();
    init_name_log();
    init_replies();
    if (config.exports_only) init_exports(config.home);
    if (!switch_credentials(&config.user, config.user.uid == 0 ? FILE_CAPABILITIES : 0) ||
        !restrict_syscalls(false))
        report_fatal("cannot switch to the user's credentials");
    init_content_log();
}

static void close_leaked_descriptors(void) {
    static int kept[MAX_NODES + MAX_HANDLES + MAX_EXPORTS + (1 << 14)];
    size_t count = list_node_descriptors(kept, 0);
    count = list_handle_descriptors(kept, count);
    count = list_owner_descriptors(kept, count);
    count = list_export_descriptors(kept, count);
    kept[count++] = listener_descriptor();
    kept[count++] = fanotify_descriptor();
    kept[count++] = content_store_descriptor();
    count = list_agent_link_descriptors(kept, count);
    kept[count++] = lock_listener_descriptor();
    close_all_but(kept, count);
    recover_agent_link();
}

void run_home(void) {
    init_agent_link();
    serve_agent(handle_config_frame, &config.is_set);
    init_home();
    bool is_restart = supervise_worker();
    recover_nodes();
    recover_append_log();
    recover_name_log();
    recover_content_log();
    recover_handles();
    if (is_restart) close_leaked_descriptors();
    recover_replies();
    start_invalidation(is_restart);
    start_lock_retries();
    report_status(FRAME_LISTENING, NULL, 0);
    start_serving();
    if (config.locks != NULL) start_lock_listener();
    serve_agent(handle_agent_frame, NULL);
    exit(0);
}
