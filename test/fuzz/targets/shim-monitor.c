/*
 * Fuzzes the requests of a compromised relay to the shim's root monitor, and the system call and memory of a
 * hostile guest that the monitor inspects. /proc is a directory of made-up processes, and signals are only
 * checked: none may reach a process outside the guest. Each message of the input is a request, except that
 * `enum event` changes the guest.
 *
 * Links: shim
 * Replaces: read_text opendir fopen stat getpid getpgid kill syscall process_vm_readv keep_capabilities
 * Covers: guests/shim/monitor.c guests/shim/guest-proc.c guests/shim/guest-signals.c
 * guests/shim/blocked-reads.c
 */
#include "guests/shim/monitor.c"

#include "base/files/text-files.h"
#include "isolation.h"

#include <ctype.h>
#include <dirent.h>
#include <sys/syscall.h>
#include <sys/uio.h>

/* The orphan is in the guest's cgroup. The outsider has the guest's user and process group. */
enum { MONITOR_PID = 10, ROOT_PID, ORPHAN_PID, OUTSIDER_PID, GROUP = 1 };
enum event {
    EVENT_SYSCALL = 100, /* u16 number and six i16 arguments */
    EVENT_MEMORY,        /* the bytes from address 0 */
};

static const struct planned_channel CHANNELS[] = {{0, KIND_PIPE, DIRECTION_IN, 3},
                                                  {1, KIND_PIPE, DIRECTION_OUT, 4},
                                                  {2, KIND_SOCK, DIRECTION_IN | DIRECTION_OUT, 5},
                                                  {3, KIND_TTY, DIRECTION_IN | DIRECTION_OUT, 6}};

static struct shim shim;
static char current_syscall[256] = "running";
static unsigned char memory[1 << 16];
static long long cpu_time_ns; /* grows, so that the monitor does not wait for a thread to run */

DIR *__real_opendir(const char *path);
FILE *__real_fopen(const char *path, const char *mode);
int __real_stat(const char *path, struct stat *status);
long __real_syscall(long number, ...);
bool __real_keep_capabilities(uint64_t capabilities);

/* libFuzzer's calls are wrapped too, so other paths must stay unchanged. */
static const char *redirect(const char *path) {
    return path + (strncmp(path, "/proc/", 6) == 0 && isdigit(path[6]));
}

DIR *__wrap_opendir(const char *path) {
    return __real_opendir(redirect(path));
}

FILE *__wrap_fopen(const char *path, const char *mode) {
    return __real_fopen(redirect(path), mode);
}

int __wrap_stat(const char *path, struct stat *status) {
    return __real_stat(redirect(path), status);
}

long __wrap_read_text(const char *path, char *text, size_t size) {
    int pid;
    char file[16];
    if (sscanf(path, "/proc/%d/%15s", &pid, file) != 2 || pid < MONITOR_PID || pid > OUTSIDER_PID) return -1;
    if (strcmp(file, "syscall") == 0) return snprintf(text, size, "%s", current_syscall);
    if (strcmp(file, "stat") == 0) return snprintf(text, size, "%d (x) S 1", pid);
    if (strcmp(file, "schedstat") == 0) return snprintf(text, size, "%lld 1 1", cpu_time_ns += 1000000);
    if (strcmp(file, "io") == 0) return snprintf(text, size, "rchar: 1 wchar: 1 syscr: 1");
    return snprintf(text, size, "\nPPid: %d\nUid: 5 5 5\nGid: 5 5 5\nflags: 0",
                    pid == ROOT_PID ? MONITOR_PID : 1);
}

pid_t __wrap_getpid(void) {
    return MONITOR_PID;
}

pid_t __wrap_getpgid(pid_t pid) {
    return GROUP;
}

int __wrap_kill(pid_t pid, int number) {
    REQUIRE((pid == ROOT_PID || pid == ORPHAN_PID) && number >= 1 && number <= MAX_SIGNAL_NUMBER);
    return 0;
}

long __wrap_syscall(long number, long first, long second, long third) {
    enum { PIDFD_BASE = 1 << 24 }; /* a made-up pidfd is this number plus the PID */
    if (number == SYS_pidfd_send_signal) return __wrap_kill((int)first - PIDFD_BASE, (int)second);
    if (number == SYS_pidfd_open) return (uint32_t)first < PIDFD_BASE ? PIDFD_BASE + (pid_t)first : -1;
    if (number == SYS_clone3) return -1;
    return __real_syscall(number, first, second, third);
}

bool __wrap_keep_capabilities(uint64_t capabilities) {
    return capabilities == LASTING_CAPABILITIES || __real_keep_capabilities(capabilities);
}

ssize_t __wrap_process_vm_readv(pid_t pid, const struct iovec *local, unsigned long local_count,
                                const struct iovec *remote, unsigned long remote_count, unsigned long flags) {
    uintptr_t address = (uintptr_t)remote->iov_base;
    REQUIRE(pid == ROOT_PID || pid == ORPHAN_PID);
    if (address > sizeof memory || local->iov_len > sizeof memory - address) return -1;
    memcpy(local->iov_base, memory + address, local->iov_len);
    return (ssize_t)local->iov_len;
}

static void create_file(const char *path, const char *text) {
    char parent[64];
    for (const char *slash = path; (slash = strchr(slash + 1, '/')) != NULL; mkdir(parent, 0700))
        snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
    int fd = open(path, O_WRONLY | O_CREAT, 0600);
    REQUIRE(write(fd, text, strlen(text)) >= 0 && close(fd) == 0);
}

/* Descriptor 0 of the root process is the guest's end of every channel, and descriptor 1 is an epoll set. */
static void create_guest(void) {
    struct stat input;
    create_file("guest/set/cgroup.procs", "0\n11\n12\n");
    create_file("proc/11/task/11/fd/0", "");
    create_file("proc/11/task/11/fdinfo/1", "pos: 0\ntfd: 0 events: 1 data: 0 pos:0 ino:0 sdev:0\n");
    create_file("proc/12/task/12/fd/0", "");
    create_file("proc/13/task/13/fd/0", "");
    REQUIRE(symlink("task/11/fd", "proc/11/fd") == 0 && stat("proc/11/fd/0", &input) == 0);
    static const struct user_credentials USER = {.uid = 5, .gid = 5};
    shim.plan.criu.user = &USER;
    shim.plan.cgroup = "guest/set";
    shim.plan.root = shim.plan.pids[shim.plan.pid_count++] = ROOT_PID;
    for (size_t i = 0; i < sizeof CHANNELS / sizeof *CHANNELS; i++) {
        shim.plan.channels[shim.plan.channel_count++] = CHANNELS[i];
        shim.ends.guest_ends[shim.ends.count++] =
            (struct guest_end){.fd = -1, .device = input.st_dev, .inode = input.st_ino};
        add_channel(&shim.relay.streams, CHANNELS[i].id, CHANNELS[i].kind, CHANNELS[i].directions,
                    DIRECTION_OUT);
    }
    guest_prepare(&shim.guest, &shim.plan);
}

static void set_syscall(struct reader *message) {
    int length = sprintf(current_syscall, "%d", (int16_t)read_u16(message));
    for (int i = 0; i < 6; i++)
        length += sprintf(current_syscall + length, " %lx", (long)(int16_t)read_u16(message));
}

/* The operation, the PID, the channel and the signal's number are one signed byte each in the input. */
static void send_request(uint8_t operation, struct reader *message, const int sockets[2]) {
    struct monitor_request request = {.operation = operation};
    struct monitor_reply reply;
    const size_t rest = sizeof request - offsetof(struct monitor_request, signal.code);
    request.pid = (uint32_t)(int8_t)read_u8(message);
    request.channel_id = (uint32_t)(int8_t)read_u8(message);
    request.signal.number = (uint32_t)(int8_t)read_u8(message);
    read_field(message, &request.signal.code, bytes_left(message) < rest ? bytes_left(message) : rest);
    REQUIRE(write(sockets[1], &request, sizeof request) == sizeof request &&
            serve_request(&shim, sockets[0]));
    REQUIRE(read(sockets[1], &reply, sizeof reply) == sizeof reply && reply.demand.bytes <= MAX_DEMAND_BYTES);
    if (operation == MONITOR_INSPECT && reply.ok)
        REQUIRE(request.pid == ROOT_PID || request.pid == ORPHAN_PID);
}

static void play(struct reader input) {
    int sockets[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, sockets) == 0);
    create_guest();
    for (struct reader message; next_message(&input, &message);) {
        uint8_t type = read_u8(&message);
        if (type == EVENT_SYSCALL) set_syscall(&message);
        else if (type == EVENT_MEMORY) read_field(&message, memory, bytes_left(&message));
        else send_request(type, &message, sockets);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
