/*
 * Minimal client for a CRIU RPC worker (`criu swrk`). The worker can be started ahead of time, and receives
 * its request over a SOCK_SEQPACKET socket. The messages are defined in CRIU's images/rpc.proto.
 */
#include "migration/criu/criu-worker.h"

#include "base/agent/frames.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

bool swrk_pair(int *parent_end, int *worker_end) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return false;
    *parent_end = pair[0];
    *worker_end = pair[1];
    return true;
}

void reset_signals(void) {
    sigset_t empty_set;
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigemptyset(&empty_set);
    sigprocmask(SIG_SETMASK, &empty_set, NULL);
}

/*
 * Returns a placeholder for the socket, which migration/preload/enter-sandbox.c replaces with the socket once
 * CRIU has dropped CAP_SYS_ADMIN. The dynamic linker skips a preloaded library that fails to load, and any
 * process with CRIU's UID can cause such a failure with prlimit(2), even a confined service of root's. CRIU
 * then gets no request, and so neither dumps nor restores without the library's checks.
 */
static int withhold_socket(int fd) {
    char number[12];
    snprintf(number, sizeof number, "%d", fd);
    if (fcntl(fd, F_SETFD, 0) != 0 || setenv("KRG_CRIU_SOCKET", number, 1) != 0) return -1;
    return open("/dev/null", O_RDONLY);
}

/*
 * Keeps CRIU from loading plugins. The CUDA plugin, for example, thaws a tree that krg has checked.
 * The directory exists in every mount namespace, and the kernel permits only numbers as names there.
 */
static bool disable_plugins(void) {
    return setenv("CRIU_LIBS_DIR", "/proc/self/fdinfo", 1) == 0;
}

void swrk_exec(char *const *command, int fd) {
    char number[12];
    size_t count = 0;
    if (!disable_plugins()) return;
    if (getenv("LD_PRELOAD") != NULL && (fd = withhold_socket(fd)) < 0) return;
    while (command[count] != NULL) count++;
    char **arguments = calloc(count + 3, sizeof *arguments);
    if (arguments == NULL) return;
    snprintf(number, sizeof number, "%d", fd);
    memcpy(arguments, command, count * sizeof *command);
    arguments[count] = "swrk";
    arguments[count + 1] = number;
    fcntl(fd, F_SETFD, 0);
    execvp(arguments[0], arguments);
}

bool swrk_send(int fd, const void *request, size_t size) {
    ssize_t sent;
    do sent = send(fd, request, size, MSG_NOSIGNAL);
    while (sent < 0 && errno == EINTR);
    return sent == (ssize_t)size;
}

bool swrk_ack_notify(int fd, bool proceed) {
    /* A hand-encoded criu_req: field 1 (type) is NOTIFY, and field 3 (notify_success) is `proceed`. */
    const unsigned char response[] = {1 << 3, CRIU_NOTIFY, 3 << 3, proceed};
    return swrk_send(fd, response, sizeof response);
}

long swrk_receive(int fd, unsigned char *message, size_t size) {
    ssize_t count;
    do count = recv(fd, message, size, MSG_DONTWAIT);
    while (count < 0 && errno == EINTR);
    return count;
}

/*
 * A protobuf field. Only the varint and length-delimited wire types are supported, which suffices for these
 * messages.
 */
struct field {
    uint64_t key, number;       /* `number` is the varint's value, or the length of `bytes` */
    const unsigned char *bytes; /* NULL for a varint */
};

static uint64_t read_varint(struct reader *reader) {
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
        uint8_t byte = read_u8(reader);
        value |= (uint64_t)(byte & 0x7f) << shift;
        if ((byte & 0x80) == 0) return value;
    }
    reader->ok = false;
    return 0;
}

/* Returns false at the end of the message, or if the message is malformed. */
static bool next_field(struct reader *reader, struct field *field) {
    if (!reader->ok || bytes_left(reader) == 0) return false;
    uint64_t tag = read_varint(reader);
    *field = (struct field){.key = tag >> 3, .number = read_varint(reader)};
    if ((tag & 7) == 2) field->bytes = read_bytes(reader, field->number);
    else if ((tag & 7) != 0) reader->ok = false;
    return reader->ok;
}

static bool read_stage(struct reader reader, struct criu_response *response) {
    struct field field;
    while (next_field(&reader, &field)) {
        if (field.key != 1 || field.bytes == NULL || field.number >= sizeof response->stage) continue;
        memcpy(response->stage, field.bytes, field.number);
        response->stage[field.number] = '\0';
    }
    return reader.ok;
}

bool parse_criu_response(const unsigned char *message, size_t size, struct criu_response *response) {
    struct reader reader = make_reader(message, size);
    struct field field;
    *response = (struct criu_response){.type = 0};
    while (next_field(&reader, &field)) {
        if (field.key == 1) response->type = (uint32_t)field.number;
        if (field.key == 2) response->success = field.number != 0;
        if (field.key == 5 && field.bytes != NULL &&
            !read_stage(make_reader(field.bytes, field.number), response))
            return false;
    }
    return reader.ok;
}

static bool find_bytes(struct reader reader, uint64_t key, struct field *field) {
    while (next_field(&reader, field))
        if (field->key == key && field->bytes != NULL) return true;
    return false;
}

bool read_freeze_cgroup(const void *request, size_t size, char *path, size_t capacity) {
    enum { OPTIONS = 2, FREEZE_CGROUP = 44 };
    struct field field;
    if (!find_bytes(make_reader(request, size), OPTIONS, &field) ||
        !find_bytes(make_reader(field.bytes, field.number), FREEZE_CGROUP, &field) ||
        field.number >= capacity)
        return false;
    memcpy(path, field.bytes, field.number);
    path[field.number] = '\0';
    return true;
}
