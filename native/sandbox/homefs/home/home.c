/*
 * Entry point of `krg-homefs home`, the file server on the home node. One server serves this node's files to
 * one sandbox, that is, to one user's migrated processes on one remote node. The local agent (krgd) starts
 * and controls the server. After setup as root, the server takes the user's credentials and splits into a
 * supervisor and a restartable worker (see sandbox/common/supervisor.h).
 */
#include "sandbox/homefs/home/home.h"

#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/home/barrier.h"
#include "sandbox/homefs/home/busy-programs.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/event-queue.h"
#include "sandbox/homefs/home/fanotify-groups.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/lock-listener.h"
#include "sandbox/homefs/home/lock-owners.h"
#include "sandbox/homefs/home/locks.h"
#include "sandbox/homefs/home/mask-mounts.h"
#include "sandbox/homefs/home/mount-changes.h"
#include "sandbox/homefs/home/mount-shields.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/recalls.h"
#include "sandbox/homefs/home/requests.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/server.h"
#include "sandbox/homefs/home/special-files.h"
#include "sandbox/homefs/home/undo-log.h"
#include "sandbox/homefs/home/undo-store.h"
#include "sandbox/homefs/home/watches.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* The configuration from the agent's FRAME_LISTEN. */
static const HomefsListen *config;
static bool is_configured;
static struct user user;

static void handle_config_frame(void *context, const struct frame *frame) {
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) exit(0);
    if (frame->type != FRAME_LISTEN || is_configured) return;
    config = UNPACK_OR_EXIT(homefs_listen, frame);
    if (!read_user(config->user, &user)) report_fatal(failure());
    if (config->n_hidden_paths > MAX_HIDDEN) report_fatal("too many hidden paths");
    is_configured = true;
}

static void roll_back_changes(const struct frame *frame) {
    Rollback *request = UNPACK_OR_EXIT(rollback, frame);
    RollbackResult result = run_rollback(request);
    free_control(request);
    reply_to_agent(FRAME_ROLLBACK, &result);
    /* A sandbox that stays in use now has stale caches. */
    if (!is_server_fenced()) invalidate_all();
}

static void handle_tree_fence(const struct frame *frame) {
    TreeFence *request = UNPACK_OR_EXIT(tree_fence, frame);
    set_tree_fenced(request->pid, request->is_fenced);
    if (request->is_fenced) reply_to_agent(FRAME_FENCE_TREE, NULL);
    free_control(request);
}

static void report_tree_writers(const struct frame *frame) {
    TreeWriters *request = UNPACK_OR_EXIT(tree_writers, frame);
    reply_to_agent(FRAME_TREE_WRITERS, CONTROL(tree_writers, .pid = request->pid, .has_count = true,
                                               .count = count_writing_handles(request->pid)));
    free_control(request);
}

static void handle_agent_frame(void *context, const struct frame *frame) {
    static unsigned char locks[FRAME_MAX_BYTES / 2];
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) shut_down_server();
    if (frame->type == FRAME_LOCKS) {
        size_t length = describe_failed_writebacks(locks, sizeof locks / 2);
        reply_with_payload(FRAME_LOCKS, locks,
                           length + describe_locks(locks + length, sizeof locks - length));
    }
    if (frame->type == FRAME_RECALL_REFUSED) handle_recall_refusal(frame);
    if (frame->type == FRAME_DEADLOCK_PROBE) handle_deadlock_probe(frame);
    /* A late event would make an earlier write a conflict, or let the rollback destroy a write. */
    if (frame->type == FRAME_SAVEPOINT || frame->type == FRAME_ROLLBACK) log_queued_writes();
    if (frame->type == FRAME_SAVEPOINT) {
        handle_savepoint_frame(frame);
        reply_to_agent(FRAME_SAVEPOINT, CONTROL(latest_savepoint, .savepoint = latest_savepoint()));
    }
    if (frame->type == FRAME_FENCE) {
        fence_requests();
        drop_all_holds();
        drop_all_locks();
        close_all_handles(note_mappable_close);
        reply_to_agent(FRAME_FENCE, NULL);
    }
    if (frame->type == FRAME_FENCE_TREE) handle_tree_fence(frame);
    if (frame->type == FRAME_TREE_WRITERS) report_tree_writers(frame);
    if (frame->type == FRAME_ROLLBACK) roll_back_changes(frame);
    if (frame->type == FRAME_MIGRATION_BEGIN || frame->type == FRAME_MIGRATION_END)
        handle_migration_frame(frame);
}

/* Performs the setup that needs root, and then drops privileges. Runs once, before any worker starts. */
static void init_home(void) {
    umask(0); /* each request carries the umask of the requesting process */
    if (!start_mapping_helper(true, user.uid)) report_fatal("cannot start krg-mappings");
    if (user.uid == 0) create_only_for_root();
    bool has_capabilities = user.uid == 0;
    if (!start_busy_helper(&user, has_capabilities ? 1ULL << CAP_DAC_OVERRIDE : 0))
        report_fatal("cannot start krg-busy");
    if (!open_listener(config->transport)) report_fatal(failure());
    if (config->locks != NULL && !open_lock_listener(config->locks))
        report_fatal("cannot listen on the lock handover socket");
    if (!init_invalidation()) report_fatal("cannot watch for file changes: fanotify is unavailable");
    if (!init_barriers(config->barrier)) report_fatal("cannot listen on the barrier socket");
    if (config->undo_directory != NULL) create_undo_store(config->undo_directory, &user);
    int node_root = open("/", O_PATH | O_CLOEXEC);
    int empty, home_root = mask_files(config->hidden_paths, config->n_hidden_paths, &user, &empty);
    if (home_root < 0) report_fatal(failure());
    int store_directory = openat(home_root, "var/tmp", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (!start_shield_helper(node_root)) report_fatal("cannot fork");
    init_nodes(home_root, empty);
    init_handles();
    init_lock_owners();
    init_replies();
    init_special_files(user.uid);
    if (!switch_credentials(&user, has_capabilities ? FILE_CAPABILITIES : 0))
        report_fatal("cannot switch to the user's credentials");
    init_undo_log(store_directory);
    close(store_directory);
    if (!allow_server_syscalls()) report_fatal(failure());
}

static void close_leaked_descriptors(void) {
    static int kept[MAX_NODES + 4 * MAX_HANDLES + (1 << 14)];
    size_t count = list_node_descriptors(kept, 0);
    count = list_handle_descriptors(kept, count);
    count = list_owner_descriptors(kept, count);
    count = list_barrier_descriptors(kept, count);
    kept[count++] = listener_descriptor();
    count = list_fanotify_groups(kept, count);
    kept[count++] = fanotify_indicator();
    kept[count++] = event_queue_descriptor();
    kept[count++] = content_store_descriptor();
    kept[count++] = undo_directory();
    count = list_agent_link_descriptors(kept, count);
    kept[count++] = lock_listener_descriptor();
    count = list_shield_descriptors(kept, count);
    kept[count++] = mapping_helper_descriptor();
    kept[count++] = busy_helper_descriptor();
    close_all_except(STDERR_FILENO + 1, kept, count);
    recover_agent_link();
}

/*
 * Ends the server when krg-busy or the shield helper exits, because only root could start another helper.
 * Without the helpers, running programs could be overwritten, and unmounted file systems would stay in use. A
 * fenced server only keeps its undo log, and needs neither helper. Neither does a server without a client,
 * whose trees use only the network proxy, such as a tree that has returned home with its connections.
 */
static void *supervise_helpers(void *unused) {
    struct pollfd helpers[] = {{.fd = busy_helper_descriptor()}, {.fd = shield_helper_descriptor()}};
    while (poll(helpers, sizeof helpers / sizeof *helpers, -1) < 0) continue; /* until POLLHUP or POLLERR */
    await_first_client();
    if (is_server_fenced()) return unused;
    stop_requests(); /* a change that is half logged would prevent a job's rollback */
    report_fatal("a helper process of the file server exited");
    return unused;
}

void run_home(void) {
    pthread_t thread;
    init_agent_link();
    serve_agent(handle_config_frame, &is_configured);
    init_home();
    pid_t supervisor = getpid();
    bool is_restart = supervise_worker();
    recover_nodes();
    recover_name_log();
    recover_content_log();
    recover_handles();
    if (is_restart) close_leaked_descriptors();
    send_checkpoint_requests();
    recover_replies();
    start_invalidation(is_restart);
    init_mount_watch();
    start_barriers();
    start_lock_retries();
    start_recalls();
    report_status(FRAME_LISTENING, CONTROL(homefs_listening, .supervisor_pid = supervisor));
    start_serving();
    if (config->locks != NULL) start_lock_listener();
    if (pthread_create(&thread, NULL, supervise_helpers, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
    serve_agent(handle_agent_frame, NULL);
    exit(0);
}
