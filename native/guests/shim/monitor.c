/*
 * The privileged half of the shim, and the split into monitor and relay; see monitor.h. The monitor assumes
 * that an attacker controls the relay. The monitor's `struct shim` is its own copy from the time of the
 * split, so the plan in that copy comes from the agent alone.
 */
#include "guests/shim/monitor.h"

#include "base/io/passed-descriptor.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/process/exit-status.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/shim/group-leader.h"
#include "guests/shim/guest-proc.h"
#include "guests/shim/monitor-calls.h"
#include "guests/shim/resumed-threads.h"
#include "guests/shim/stand-in.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * The monitor signals the guest (KILL) with the user and PID of the original sender (SETUID,
 * CHECKPOINT_RESTORE), and inspects the guest through /proc (SYS_PTRACE, DAC_READ_SEARCH).
 */
static const uint64_t LASTING_CAPABILITIES = 1ULL << CAP_KILL | 1ULL << CAP_SETUID |
                                             1ULL << CAP_CHECKPOINT_RESTORE | 1ULL << CAP_SYS_PTRACE |
                                             1ULL << CAP_DAC_READ_SEARCH;
/* Only finish_restore() needs these capabilities, to set owners, priorities and OOM scores. */
static const uint64_t RESTORE_CAPABILITIES = 1ULL << CAP_CHOWN | 1ULL << CAP_FOWNER |
                                             1ULL << CAP_DAC_OVERRIDE | 1ULL << CAP_SYS_NICE |
                                             1ULL << CAP_SYS_RESOURCE;

static struct {
    uid_t root_user; /* at the end of the restore */
    bool is_restore_over;
    bool are_threads_resumed;
    bool has_offset_keeper;
    struct thread last_reader; /* the thread that was last seen waiting for input */
    pid_t relay_pid;
    int relay_fds[MAX_CHANNELS]; /* the relay's descriptor numbers, in the order of the plan's channels */
} monitor;

static void wait_for_child(struct shim *shim, struct monitor_reply *reply) {
    struct rusage usage = {.ru_maxrss = 0};
    pid_t pid;
    do pid = wait4(-1, &reply->wait_status, WNOHANG | WUNTRACED | WCONTINUED | __WALL, &usage);
    while (pid < 0 && errno == EINTR);
    reply->peak_kib = (uint32_t)usage.ru_maxrss;
    if (pid <= 0) {
        struct child_event event = next_sibling_event();
        /* A stand-in that was stopped with its group reports the root's stop late, perhaps after SIGCONT. */
        while (event.pid > PARENT_SIGNALED && WIFSTOPPED(event.status) && !is_stopped(event.pid))
            event = next_sibling_event();
        pid = event.pid;
        reply->wait_status = event.status;
        reply->peak_kib = event.peak_kib;
    }
    reply->pid = pid;
    if (pid <= PARENT_SIGNALED || WIFSTOPPED(reply->wait_status) || WIFCONTINUED(reply->wait_status)) return;
    /* Any process can get the PID of a reaped child, so the monitor must not signal that PID again. */
    forget_group_leader(pid);
    if (pid == shim->own.holder) shim->own.holder = 0;
    if (pid == (pid_t)shim->plan.root) end_group_leader(); /* the root's exit orphans its group */
}

/* Closes the monitor's copies of the relayed descriptors, which would keep the guest from seeing EOF. */
static void end_restore(struct shim *shim) {
    struct streams *streams = &shim->relay.streams;
    monitor.is_restore_over = true;
    internal_ptys_close(&shim->own);
    for (int i = 0; i < streams->count; i++) fdio_close(&streams->channels[i].io);
    if (!keep_capabilities(LASTING_CAPABILITIES)) kill_self();
}

static bool is_guest_thread(pid_t tid, const void *plan) {
    return is_guest_process(plan, (uint32_t)tid);
}

static void finish_restore(struct shim *shim) {
    const struct plan *plan = &shim->plan;
    if (monitor.is_restore_over) return;
    leave_restricted_directory(&shim->restore);
    await_stand_in();
    /* The stand-in can reap the root at any time, so the check must follow the opening of the pidfd. */
    const int root_pidfd = pidfd_open((pid_t)plan->root);
    watch_restored_root((pid_t)plan->root, root_pidfd, is_guest_process(plan, plan->root));
    follow_root_group((pid_t)plan->root);
    read_process_owner(plan->root, &monitor.root_user, &(gid_t){0});
    for (size_t i = 0; i < plan->sched_attribute_count; i++)
        apply_sched_attributes(plan->sched_attributes[i], is_guest_thread, plan);
    chown_ends(&shim->ends, &shim->relay.streams, plan->root);
    end_restore(shim);
}

static bool inspect_process(const struct plan *plan, uint32_t pid, struct process_facts *facts) {
    gid_t unused;
    if (!is_guest_process(plan, pid) || !read_process_owner(pid, &facts->user, &unused)) return false;
    facts->is_below_root = is_descendant(pid, plan->root);
    facts->is_stopped = is_stopped((pid_t)pid);
    facts->is_zombie = is_zombie((pid_t)pid);
    facts->is_killed = is_killed((pid_t)pid);
    return true;
}

/* The stand-in reaps CRIU and the root before the relay learns of their exits. */
static bool inspect_exited(uint32_t pid, struct process_facts *facts) {
    if (!has_sibling_exited((pid_t)pid)) return false;
    *facts = (struct process_facts){.is_zombie = true, .is_killed = true, .user = monitor.root_user};
    return true;
}

static void inspect(const struct plan *plan, uint32_t pid, struct monitor_reply *reply) {
    reply->ok = inspect_process(plan, pid, &reply->facts);
    if (inspect_exited(pid, &reply->facts)) reply->ok = true;
}

static bool send_signal(const struct shim *shim, const struct monitor_request *request) {
    if (request->signal.number < 1 || request->signal.number > MAX_SIGNAL_NUMBER) return false;
    if (request->signal.number == SIGCONT) continue_group_stand_in();
    if (request->operation == MONITOR_SIGNAL_GROUP) {
        deliver_to_group(&shim->guest, &shim->plan, &request->recipients, &request->signal);
        return true;
    }
    return deliver_signal(&shim->plan, request->pid, &request->signal);
}

/* Returns the position of a channel in the plan, which is also its position in the ends and streams, or -1.
 */
static int planned_index(const struct plan *plan, uint32_t channel_id) {
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].id == channel_id) return i;
    return -1;
}

/*
 * Reaches the pipe through the relay's descriptor. The monitor keeps no descriptor of its own, because the
 * agent would take the monitor for a writer after the relay has closed the pipe.
 */
static int open_input_pipe(const struct shim *shim, int index) {
    const struct guest_end *end = &shim->ends.guest_ends[index];
    char path[48];
    struct stat status;
    if (shim->plan.channels[index].directions != DIRECTION_IN) return -1;
    snprintf(path, sizeof path, "/proc/%d/fd/%d", monitor.relay_pid, monitor.relay_fds[index]);
    int unopened = open(path, O_PATH | O_CLOEXEC);
    if (unopened < 0) return -1;
    bool is_pipe =
        fstat(unopened, &status) == 0 && status.st_dev == end->device && status.st_ino == end->inode;
    int fd = is_pipe ? reopen_nonblocking(unopened, FDIO_READ) : -1;
    close(unopened);
    return fd;
}

static int open_guest_end(const struct shim *shim, uint32_t channel_id) {
    int index = planned_index(&shim->plan, channel_id);
    if (index < 0) return -1;
    switch (shim->plan.channels[index].kind) {
    case KIND_SOCK: return copy_guest_socket(&shim->plan, shim->ends.guest_ends[index].inode);
    case KIND_PIPE: return open_input_pipe(shim, index);
    default: return -1;
    }
}

static bool scan_input(const struct shim *shim, const struct monitor_request *request,
                       struct monitor_reply *reply) {
    const struct plan *plan = &shim->plan;
    int index = planned_index(plan, request->channel_id);
    if (index < 0) return false;
    const struct input_object object = {.device = shim->ends.guest_ends[index].device,
                                        .inode = shim->ends.guest_ends[index].inode,
                                        .terminal = plan->channels[index].kind == KIND_TTY};
    if (request->operation == MONITOR_IS_NONBLOCKING) return is_opened_nonblocking(plan, &object);
    if (monitor.last_reader.process > 0) reply->demand = thread_read_demand(&monitor.last_reader, &object);
    if (request->operation == MONITOR_FIND_READER && reply->demand.bytes == 0)
        reply->demand = find_blocked_reader(plan, &object, &monitor.last_reader);
    return true;
}

static void scan_guest(const struct shim *shim, const struct monitor_request *request,
                       struct monitor_reply *reply) {
    long long start_us = own_cpu_time_us();
    if (request->operation == MONITOR_READ_CPU_USAGE) reply->cpu_usage = read_cpu_usage(&shim->plan);
    else if (request->operation == MONITOR_READ_IO_COUNTERS)
        reply->ok = read_io_counters(monitor.last_reader.process, &reply->io_counters);
    else reply->ok = scan_input(shim, request, reply);
    reply->pid = monitor.last_reader.process;
    reply->cpu_time_us = own_cpu_time_us() - start_us;
}

static void await_resumed_once(const struct plan *plan) {
    if (!monitor.are_threads_resumed && !plan->is_launch) await_resumed_threads(plan);
    monitor.are_threads_resumed = true;
}

static int start_offset_keeper(const struct plan *plan) {
    if (monitor.has_offset_keeper) return -1;
    monitor.has_offset_keeper = true;
    return fork_offset_keeper(plan);
}

int perform_request(struct shim *shim, const struct monitor_request *request, struct monitor_reply *reply) {
    memset(reply, 0, sizeof *reply);
    reply->ok = true;
    switch (request->operation) {
    case MONITOR_WAIT: wait_for_child(shim, reply); break;
    case MONITOR_KILL_CRIU: kill_sibling(SIBLING_CRIU); break;
    case MONITOR_KILL_GUEST:
        guest_kill(&shim->guest, &shim->plan);
        if (shim->plan.is_launch) kill_sibling(SIBLING_ROOT); /* may not have joined the cgroup yet */
        break;
    case MONITOR_DISMISS_STAND_IN: dismiss_stand_in(); break;
    case MONITOR_LEAVE_SESSION:
        leave_shared_session();
        unlink_from_leaders();
        break;
    case MONITOR_ENTER_DIRECTORY: enter_restricted_directory(&shim->restore); break;
    case MONITOR_FINISH_RESTORE: finish_restore(shim); break;
    case MONITOR_CANCEL_RESTORE: end_restore(shim); break;
    case MONITOR_FREEZE: write_to_cgroups(&shim->plan, "cgroup.freeze", "1"); break;
    case MONITOR_THAW: write_to_cgroups(&shim->plan, "cgroup.freeze", "0"); break;
    case MONITOR_INSPECT: inspect(&shim->plan, request->pid, reply); break;
    case MONITOR_SIGNAL:
    case MONITOR_SIGNAL_GROUP: reply->ok = send_signal(shim, request); break;
    case MONITOR_OPEN_GUEST_END: return open_guest_end(shim, request->channel_id);
    case MONITOR_START_OFFSET_KEEPER: return start_offset_keeper(&shim->plan);
    case MONITOR_CHECK_LAST_READER:
    case MONITOR_FIND_READER:
    case MONITOR_IS_NONBLOCKING:
    case MONITOR_READ_CPU_USAGE:
    case MONITOR_READ_IO_COUNTERS: scan_guest(shim, request, reply); break;
    case MONITOR_AWAIT_RESUMED: await_resumed_once(&shim->plan); break;
    default: reply->ok = false; break;
    }
    return -1;
}

/* Returns false if the relay has exited or has violated the protocol. */
static bool serve_request(struct shim *shim, int socket) {
    struct monitor_request request;
    struct monitor_reply reply;
    /* Without a buffer for control messages, the kernel discards any attached descriptor. */
    if (recv(socket, &request, sizeof request, MSG_TRUNC) != (ssize_t)sizeof request) return false;
    int fd = perform_request(shim, &request, &reply);
    bool is_sent = send_with_fd(socket, &reply, sizeof reply, fd) == 0;
    if (fd >= 0) close(fd);
    return is_sent;
}

/* clang-format off */
static const struct syscall_rule MONITOR_RULES[] = {
    ALLOW(recvfrom), ALLOW(sendmsg), ALLOW(wait4), ALLOW(capget), ALLOW(capset),
    ALLOW_IF_BOTH(prctl, 0, PR_SET_DUMPABLE, 1, 0),
    /* /proc and the guest's cgroups. */
    ALLOW_IF_MASKED(openat, 2, O_CREAT | O_TRUNC, 0), ALLOW(newfstatat), ALLOW(getdents64), ALLOW(getpgid),
    ALLOW(process_vm_readv), ALLOW(pidfd_open), ALLOW(pidfd_getfd),
    /* Signals. Only clone3(2) can create a process with the PID of the original sender. */
    ALLOW(kill), ALLOW(tgkill), ALLOW(setresuid), ALLOW(clone3),
    /* The stand-in, and its children after its exit. */
    ALLOW(sendto), ALLOW(pipe2), ALLOW(pidfd_send_signal), ALLOW_IF(ioctl, 1, GET_EXIT_INFO), ALLOW(setpgid),
    ALLOW(setsid),
    /* krg-offsets. */
    ALLOW_IF_BOTH(socketpair, 0, AF_UNIX, 1, SOCK_SEQPACKET | SOCK_CLOEXEC), ALLOW_IF(prctl, 0, PR_SET_NAME),
    ALLOW(dup2), ALLOW(close_range), ALLOW_IF(fcntl, 1, F_OFD_GETLK),
    /* The end of the restore. */
    ALLOW(fchdir), ALLOW(chdir), ALLOW_IF(unshare, 0, CLONE_FS), ALLOW(umask), ALLOW(setpriority),
    ALLOW(sched_setscheduler), ALLOW(fchown), ALLOW(fchmod), ALLOW_IF(ioctl, 1, TIOCGPTPEER),
};
/* clang-format on */
static struct allowlist monitor_allowlist = ALLOWLIST(MONITOR_RULES);

static bool confine_monitor(void) {
    return keep_capabilities(LASTING_CAPABILITIES | RESTORE_CAPABILITIES) &&
           install_allowlist(&monitor_allowlist);
}

/* Serves the relay, and reports each SIGCHLD to the relay through the eventfd `child_events`. */
_Noreturn static void run_monitor(struct shim *shim, int socket, int child_events) {
    static const uint64_t ONE_EVENT = 1;
    struct pollfd pollfds[2 + SIBLING_COUNT] = {{.fd = socket, .events = POLLIN},
                                                {.fd = shim->child_events, .events = POLLIN}};
    struct signalfd_siginfo info;
    close(shim->relay.listener);
    connection_close(&shim->relay.connection);
    close(shim->restore.socket);
    close(shim->restore.log);
    free(shim->saved.data);
    free(shim->plan.program);
    for (int i = 0; i < shim->relay.streams.count; i++)
        monitor.relay_fds[i] = shim->relay.streams.channels[i].io.fd;
    if (!confine_monitor()) _exit(EXIT_REFUSED);
    for (bool is_exit_announced = false;;) {
        poll_orphaned_siblings(pollfds + 2);
        /* An announced exit stays readable until the relay has requested it. */
        if (poll(pollfds, is_exit_announced ? 2 : 2 + SIBLING_COUNT, -1) < 0) continue;
        const bool has_exit = (pollfds[2 + SIBLING_CRIU].revents | pollfds[2 + SIBLING_ROOT].revents) != 0;
        const bool has_signal = pollfds[1].revents != 0 && read(shim->child_events, &info, sizeof info) > 0;
        if ((has_exit || has_signal) && write(child_events, &ONE_EVENT, sizeof ONE_EVENT) < 0)
            _exit(EXIT_REFUSED);
        is_exit_announced = (is_exit_announced || has_exit) && pollfds[0].revents == 0;
        if (pollfds[0].revents != 0 && !serve_request(shim, socket)) break;
    }
    end_group_leader();
    _exit(0);
}

static void close_monitor_descriptors(const struct shim *shim, int socket) {
    const struct relay *relay = &shim->relay;
    const int own[] = {STDIN_FILENO,      STDOUT_FILENO,        STDERR_FILENO,        socket,
                       relay->listener,   relay->connection.fd, shim->restore.socket, shim->restore.log,
                       shim->child_events};
    int kept[sizeof own / sizeof *own + MAX_CHANNELS + PORT_BARRIER_DESCRIPTORS],
        count = sizeof own / sizeof *own;
    memcpy(kept, own, sizeof own);
    count += (int)list_port_barrier_descriptors(&shim->ports, kept + count);
    for (int i = 0; i < relay->streams.count; i++) kept[count++] = relay->streams.channels[i].io.fd;
    close_all_except(0, kept, (size_t)count);
}

/* The relay can use its open descriptors, but cannot open, connect, execute or signal anything. */
/* clang-format off */
static const struct syscall_rule RELAY_RULES[] = {
    ALLOW(accept4), ALLOW_IF_BOTH(getsockopt, 1, SOL_SOCKET, 2, SO_PEERCRED), ALLOW(shutdown),
    ALLOW(recvfrom), ALLOW(recvmsg), ALLOW(sendto), ALLOW(sendmsg), ALLOW(pread64),
    ALLOW_IF(ioctl, 1, FIONREAD), ALLOW_IF(ioctl, 1, TIOCOUTQ), ALLOW_IF(ioctl, 1, TIOCGPTPEER),
    ALLOW_IF(ioctl, 1, TCGETS), ALLOW_IF(ioctl, 1, TCSETS), ALLOW_IF(ioctl, 1, TIOCSWINSZ),
    ALLOW_IF(ioctl, 1, TIOCGPGRP), ALLOW_IF(ioctl, 1, TIOCSPGRP),
    ALLOW(getpgid), ALLOW(getpgrp), ALLOW(getsid), ALLOW(pidfd_open),
    ALLOW(timerfd_create), ALLOW(timerfd_settime), ALLOW(setsid),
};
/* clang-format on */
static struct allowlist relay_allowlist = ALLOWLIST(RELAY_RULES);

static bool confine_relay(pid_t monitor_pid) {
    if (!enter_empty_root(SHIM_UID)) return false;
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != monitor_pid) _exit(EXIT_REFUSED);
    return install_allowlist(&relay_allowlist);
}

bool prepare_split(void) {
    return compile_allowlist(&monitor_allowlist) && compile_allowlist(&relay_allowlist);
}

bool split_shim(struct shim *shim) {
    int pair[2], child_events = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (child_events < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0)
        return fail("cannot create a socket: %m");
    pid_t monitor_pid = getpid(), relay_pid = fork();
    if (relay_pid < 0) return fail("cannot fork: %m");
    if (relay_pid > 0) {
        monitor.relay_pid = relay_pid;
        close(pair[1]);
        run_monitor(shim, pair[0], child_events);
    }
    prctl(PR_SET_NAME, "krg-shim-relay");
    shim->child_events = child_events;
    close_monitor_descriptors(shim, pair[1]);
    monitor_connect(pair[1]);
    return confine_relay(monitor_pid);
}
