/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. CRIU passes descriptors through abstract
 * datagram sockets, to which every user can send. The restored program would get an intruder's descriptor,
 * for example as its standard input. Each such socket therefore gets a filter before it gets its address. The
 * filter accepts only the messages that carry this restore's secret.
 */
#include "migration/preload/private-sockets.h"

#include "base/system/no-libc.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/syscall.h>

static const char STORE_PREFIX[] = "/criu-fdstore-", TRANSPORT_PREFIX[] = "/crtools-fd-";
enum { TAG_BYTES = sizeof(void *) };

/* CRIU binds the store before it forks, so all restoring processes inherit the secret. */
static uint32_t secret[2];
static bool has_secret;
/* A copy of the store's socket, which CRIU moves to an unknown number. The restored processes close the copy.
 */
static long store_fd = -1;

static bool has_abstract_prefix(const struct sockaddr *address, socklen_t size, const char *prefix) {
    const char *at = (const char *)address + sizeof address->sa_family, *end = (const char *)address + size;
    if (at >= end || address->sa_family != AF_UNIX || *at++ != '\0') return false;
    while (*prefix != '\0' && at < end && *at == *prefix) at++, prefix++;
    return *prefix == '\0';
}

/* The filter truncates an accepted message to its tag. Its loads are big-endian, and drop a shorter message.
 */
static long demand_secret(int fd) {
    if (!has_secret && preload_syscall(SYS_getrandom, (long)secret, sizeof secret, 0, 0) != sizeof secret)
        return -EIO;
    has_secret = true;
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, TAG_BYTES),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __builtin_bswap32(secret[0]), 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, TAG_BYTES + sizeof *secret),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __builtin_bswap32(secret[1]), 0, 1),
        BPF_STMT(BPF_RET | BPF_K, TAG_BYTES),
        BPF_STMT(BPF_RET | BPF_K, 0),
    };
    const struct sock_fprog filter = {sizeof code / sizeof *code, code};
    return preload_syscall5(SYS_setsockopt, fd, SOL_SOCKET, SO_ATTACH_FILTER, (long)&filter, sizeof filter);
}

__attribute__((visibility("default"))) int bind(int fd, __CONST_SOCKADDR_ARG name, socklen_t size) {
    const struct sockaddr *address = name.__sockaddr__;
    const bool is_private = has_abstract_prefix(address, size, STORE_PREFIX) ||
                            has_abstract_prefix(address, size, TRANSPORT_PREFIX);
    const long error = is_private ? demand_secret(fd) : 0;
    return (int)preload_set_errno(error != 0 ? error : preload_syscall(SYS_bind, fd, (long)address, size, 0));
}

long send_with_secret(int fd, const struct msghdr *message, int flags) {
    struct iovec parts[] = {*message->msg_iov, {secret, sizeof secret}};
    struct msghdr extended = *message;
    extended.msg_iov = parts;
    extended.msg_iovlen =
        has_abstract_prefix(message->msg_name, message->msg_namelen, TRANSPORT_PREFIX) ? 2 : 1;
    const long sent = preload_syscall(SYS_sendmsg, fd, (long)&extended, flags, 0);
    return sent < 0 ? sent : TAG_BYTES;
}

/* CRIU connects the store to itself. From then on, the kernel refuses every other sender. */
long finish_private_connect(int fd, const struct sockaddr *address, socklen_t size) {
    const int unused = 0;
    if (!has_abstract_prefix(address, size, STORE_PREFIX)) return 0;
    store_fd = preload_syscall(SYS_fcntl, fd, F_DUPFD_CLOEXEC, fd, 0);
    if (store_fd < 0) return store_fd;
    return preload_syscall5(SYS_setsockopt, fd, SOL_SOCKET, SO_DETACH_FILTER, (long)&unused, sizeof unused);
}

void empty_descriptor_store(void) {
    char byte;
    /* The socket is nonblocking, and read(2) discards a message's descriptors. */
    while (store_fd >= 0)
        if (preload_syscall(SYS_read, store_fd, (long)&byte, sizeof byte, 0) <= 0) store_fd = -1;
}
