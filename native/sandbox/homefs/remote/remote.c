/*
 * Entry point of `krg-homefs remote`, which runs on the node that hosts migrated processes. Creates a sandbox
 * for one user of one home node: namespaces whose root is a FUSE mount of the home's files. The local agent
 * (krgd) starts and controls this program. After setup as root, the program drops privileges and splits into
 * a supervisor and a restartable worker (see sandbox/common/supervisor.h).
 */
#include "sandbox/homefs/remote/remote.h"

#include "base/files/text-files.h"
#include "base/process/daemon.h"
#include "base/process/proc.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/remote/attr-cache.h"
#include "sandbox/homefs/remote/dry-runs.h"
#include "sandbox/homefs/remote/fuse-connections.h"
#include "sandbox/homefs/remote/fuse-device.h"
#include "sandbox/homefs/remote/home-link.h"
#include "sandbox/homefs/remote/mapped-reads.h"
#include "sandbox/homefs/remote/mounter.h"
#include "sandbox/homefs/remote/sandbox.h"
#include "sandbox/homefs/remote/user-namespace.h"
#include "sandbox/homefs/remote/watch-scanner.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

/* The configuration from the agent's FRAME_CONNECT. */
static struct config {
    bool is_set;
    const Transport *transport;
    struct user user, home_user;
    const UserNamespace *user_namespace; /* NULL unless the user is mapped */
    struct sandbox_config sandbox;
} config;

static struct port_barrier ports;
static int holder, lifeline_fd, status_fd;
static long long holder_start_ticks;
static bool *is_sandbox_ready; /* shared memory; outlives a killed worker process */

static void handle_config_frame(void *context, const struct frame *frame) {
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) exit(0);
    if (frame->type != FRAME_CONNECT || config.is_set) return;
    HomefsConnect *request = UNPACK_OR_EXIT(homefs_connect, frame); /* never freed: `config` points into it */
    if (!read_user(request->user, &config.user)) report_fatal(failure());
    config.transport = request->transport;
    config.user_namespace = request->user_namespace;
    config.sandbox.name = request->name;
    config.sandbox.has_network = request->has_network;
    config.sandbox.shared = request->shared_paths;
    config.sandbox.shared_count = request->n_shared_paths;
    config.sandbox.gpu_devices = request->gpu_devices;
    config.sandbox.gpu_device_count = request->n_gpu_devices;
    config.sandbox.gpu_libraries = request->gpu_libraries;
    config.sandbox.gpu_library_count = request->n_gpu_libraries;
    config.is_set = true;
}

static void handle_agent_frame(void *context, const struct frame *frame) {
    (void)context;
    if (frame->type == FRAME_SHUTDOWN) _exit(0);
    if (frame->type == FRAME_REDIRECT) redirect_home_link(frame);
    if (frame->type != FRAME_STATS) return;
    struct wait_stats stats = get_wait_stats();
    reply_to_agent(FRAME_STATS, CONTROL(homefs_stats, .waits = stats.count, .waited_us = stats.total_us));
}

/*
 * Under memory pressure, the kernel writes the sandbox's dirty pages back through this process. The process
 * must therefore neither wait for memory reclaim nor be chosen by the OOM killer.
 */
static void protect_from_reclaim(void) {
    prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
    write_text("/proc/self/oom_score_adj", "-1000");
}

/*
 * Caps this process's memory, which cannot be swapped, because a malicious home node controls how much the
 * attribute cache stores. The cache entries for a million files take half of the limit.
 */
static void limit_memory(void) {
    static const struct rlimit LIMIT = {512 << 20, 512 << 20};
    setrlimit(RLIMIT_DATA, &LIMIT);
}

/* Starts the holder in a new network namespace, in which this process keeps only its port barrier. */
static int start_holder_with_network(void) {
    int node_network = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
    if (unshare(CLONE_NEWNET) != 0 || !open_port_barrier(&ports))
        report_fatal("cannot create a network namespace");
    int pid = start_sandbox_holder(&config.sandbox, &lifeline_fd, &status_fd);
    if (setns(node_network, CLONE_NEWNET) != 0) report_fatal("cannot leave the sandbox's network namespace");
    close(node_network);
    set_port_barrier(&ports);
    return pid;
}

/* Returns this process's end. The buffer holds a message for every thread that waits for a mount. */
static int open_helper_socket(int *other_end) {
    static const int BUFFER_BYTES = 8 << 20;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        report_fatal("cannot create a socket");
    setsockopt(ends[0], SOL_SOCKET, SO_SNDBUFFORCE, &BUFFER_BYTES, sizeof BUFFER_BYTES);
    *other_end = ends[1];
    return ends[0];
}

/* Call once /dev/fuse is open. */
static void map_user(const UserNamespace *namespace) {
    if (!read_user(namespace->home_user, &config.home_user) ||
        !create_user_namespace(namespace->uid_map, namespace->gid_map))
        report_fatal(failure());
    config.sandbox.home_user = &config.home_user;
    int proc = open("/proc", O_PATH | O_CLOEXEC);
    if (!reopen_fuse_device(proc, config.sandbox.device))
        report_fatal("cannot open /dev/fuse in the user namespace");
    close(proc);
}

/*
 * Performs the setup that needs root, and then drops all privileges except CAP_IPC_LOCK, which mlockall()
 * needs. Runs once, before any worker starts.
 */
static void init_remote(void) {
    static const struct user UNPRIVILEGED_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    if (!start_mapping_helper(false, config.user.uid)) report_fatal("cannot start krg-mappings");
    if (!start_watch_scanner(config.user.uid)) report_fatal("cannot start krg-watches");
    if (!init_home_link(config.transport)) report_fatal(failure());
    config.sandbox.user = &config.user;
    config.sandbox.device = open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (config.sandbox.device < 0) report_fatal("this node has no /dev/fuse");
    if (config.user_namespace != NULL) map_user(config.user_namespace);
    init_fuse_device(config.sandbox.device, open_helper_socket(&config.sandbox.mounter));
    config.sandbox.replayer_pid = init_dry_runs(open_helper_socket(&config.sandbox.replayer));
    init_attr_cache();
    init_mapped_reads();
    is_sandbox_ready = allocate_shared(sizeof *is_sandbox_ready, false);
    holder = config.sandbox.has_network ? start_holder_with_network()
                                        : start_sandbox_holder(&config.sandbox, &lifeline_fd, &status_fd);
    if (holder < 0) report_fatal("cannot fork");
    close(config.sandbox.mounter);
    close(config.sandbox.replayer);
    if (config.user_namespace != NULL) close(user_namespace_fd());
    holder_start_ticks = read_start_ticks(holder);
    protect_from_reclaim();
    limit_memory();
    if (!switch_credentials(&UNPRIVILEGED_USER, 1ULL << CAP_IPC_LOCK))
        report_fatal("cannot drop root privileges");
    if (!allow_client_syscalls()) report_fatal(failure());
}

static void report_sandbox(void) {
    report_status(FRAME_SANDBOX, CONTROL(sandbox_ready, .holder_pid = (uint32_t)holder,
                                         .holder_start_ticks = holder_start_ticks));
}

/* Exits with the reason unless the holder (sandbox.h) has reported success. Does not wait. */
static void read_holder_status(void) {
    char text[1024];
    struct pollfd status = {.fd = status_fd, .events = POLLIN};
    ssize_t length = poll(&status, 1, 0) > 0 ? read(status_fd, text, sizeof text - 1) : 0;
    if (length <= 0) report_fatal("the process that builds the sandbox was killed");
    text[length] = '\0';
    text[strcspn(text, "\n")] = '\0';
    const char *message = strstr(text, ": ");
    if (text[0] != '\0') report_fatal(message != NULL ? message + 2 : text);
}

static void check_holder_status(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, read_holder_status);
}

/* Waits until the holder has built the sandbox or failed. Exits if the holder has failed. */
static void await_holder(void) {
    while (poll(&(struct pollfd){.fd = status_fd}, 1, -1) < 0) continue; /* until the pipe has no writer */
    check_holder_status();
    *is_sandbox_ready = true;
}

/*
 * Reports the sandbox to the agent, and ends the sandbox when one of its helpers exits. Only root could start
 * another helper. Without the holder no process could enter or leave, and without the others, inotify events
 * and conflicts of mapped files would go unnoticed. fuse-connections.c watches the mounter.
 */
static void *supervise_helpers(void *unused) {
    struct pollfd helpers[] = {{.fd = lifeline_fd},
                               {.fd = mapping_helper_descriptor()},
                               {.fd = watch_scanner_descriptor()},
                               {.fd = replayer_descriptor()}};
    if (!*is_sandbox_ready) await_holder();
    report_sandbox();
    while (poll(helpers, sizeof helpers / sizeof *helpers, -1) < 0) continue; /* until POLLHUP or POLLERR */
    report_fatal("a helper process of the sandbox exited");
    return unused;
}

/* A failed setup also unmounts the file system, and the agent must learn the cause instead. */
static void report_unmount(void) {
    if (!*is_sandbox_ready) check_holder_status();
    report_fatal("the sandbox's file system was unmounted");
}

void run_remote(void) {
    pthread_t thread;
    init_agent_link();
    serve_agent(handle_config_frame, &config.is_set);
    init_remote();
    bool is_restart = supervise_worker();
    mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT);
    if (is_restart) {
        int kept[MAX_CONNECTIONS + 8 + PORT_BARRIER_DESCRIPTORS] = {lifeline_fd, status_fd,
                                                                    mapping_helper_descriptor()};
        size_t count = list_connection_descriptors(kept, 3 + list_port_barrier_descriptors(&ports, kept + 3));
        kept[count++] = watch_scanner_descriptor();
        kept[count++] = replayer_descriptor();
        close_all_except(STDERR_FILENO + 1, kept, list_agent_link_descriptors(kept, count));
        recover_agent_link();
    }
    recover_attr_cache(is_restart);
    start_fuse_threads(is_restart, report_unmount);
    start_home_link(is_restart);
    if (pthread_create(&thread, NULL, supervise_helpers, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
    serve_agent(handle_agent_frame, NULL);
    exit(0);
}
