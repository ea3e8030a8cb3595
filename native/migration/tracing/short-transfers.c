/*
 * Computes the arguments with which a thread transfers the remaining bytes; see short-transfers.h.
 */
#include "migration/tracing/short-transfers.h"

#include "base/process/proc.h"
#include "migration/tracing/call-stub.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

enum {
    MAX_TRANSFER_BYTES = 0x7ffff000, /* the kernel's MAX_RW_COUNT */
    MAX_VECTORS = 1024,              /* IOV_MAX */
    MAX_COPIED_VECTORS = 64,         /* a thread's stack may be small */
    PARTIAL_SEND_FLAGS = MSG_DONTWAIT | MSG_FASTOPEN | MSG_OOB | MSG_ZEROCOPY, /* unsafe to repeat */
};

static bool is_endless_device(const char *descriptor_path) {
    char link[16] = "";
    readlink(descriptor_path, link, sizeof link - 1);
    return strcmp(link, "/dev/zero") == 0 || strcmp(link, "/dev/urandom") == 0 ||
           strcmp(link, "/dev/random") == 0;
}

/* A short count from any other socket is the length of a message. */
static bool is_stream_socket(const char *descriptor_path) {
    char protocol[32] = "";
    getxattr(descriptor_path, "system.sockprotoname", protocol, sizeof protocol - 1);
    return strncmp(protocol, "TCP", 3) == 0 || strcmp(protocol, "UNIX-STREAM") == 0;
}

static bool waits_for_all(unsigned long long flags) {
    return (flags & ~(unsigned long long)(MSG_NOSIGNAL | MSG_CMSG_CLOEXEC)) == MSG_WAITALL;
}

/* Whether the call normally transfers all requested bytes. */
static bool is_complete_transfer(pid_t tid, const struct user_regs_struct *call) {
    char path[64];
    const int fd = (int)call->rdi;
    snprintf(path, sizeof path, "/proc/%d/fd/%d", tid, fd);
    switch (call->orig_rax) {
    case SYS_getrandom: return true;
    case SYS_read: return is_endless_device(path);
    case SYS_write:
    case SYS_writev: break;
    case SYS_sendto:
        if ((call->r10 & PARTIAL_SEND_FLAGS) != 0) return false;
        break;
    case SYS_sendmsg:
        if ((call->rdx & PARTIAL_SEND_FLAGS) != 0) return false;
        break;
    case SYS_sendfile: /* a short count is the normal result for a pipe */
        if (!is_stream_socket(path)) return false;
        break;
    case SYS_recvfrom:
    case SYS_recvmsg:
        if (!waits_for_all(call->orig_rax == SYS_recvmsg ? call->rdx : call->r10) || !is_stream_socket(path))
            return false;
        break;
    default: return false;
    }
    return (descriptor_flags(tid, fd) & O_NONBLOCK) == 0;
}

/* Skips the transferred bytes of a buffer. Returns false if no bytes remain. */
static bool advance_buffer(unsigned long long *address, unsigned long long *size, uint64_t transferred) {
    if (*size > MAX_TRANSFER_BYTES) *size = MAX_TRANSFER_BYTES;
    if (transferred >= *size) return false;
    *address += transferred;
    *size -= transferred;
    return true;
}

/* Copies the remaining vectors of writev(2) to the stack. Returns false if no bytes remain, or on failure. */
static bool advance_vectors(int memory, struct user_regs_struct *call) {
    static struct iovec vectors[MAX_VECTORS];
    uint64_t count = call->rdx, skipped = call->rax;
    if (count > MAX_VECTORS || !read_tracee(memory, call->rsi, vectors, count * sizeof *vectors))
        return false;
    struct iovec *next = vectors;
    for (; count > 0 && skipped >= next->iov_len; count--, next++) skipped -= next->iov_len;
    if (count == 0 || count > MAX_COPIED_VECTORS) return false;
    *next = (struct iovec){(char *)next->iov_base + skipped, next->iov_len - skipped};
    call->rdx = count;
    call->rsi = call->rsp -= count * sizeof *next;
    return write_tracee(memory, call->rsi, next, count * sizeof *next);
}

/*
 * Copies the header of sendmsg(2) or recvmsg(2) too. The control messages of a send have left with the first
 * byte. A receive with a control buffer is not continued, because the copy would swallow later descriptors.
 */
static bool advance_message(int memory, struct user_regs_struct *call) {
    struct msghdr message;
    struct user_regs_struct vectors = *call;
    if (!read_tracee(memory, call->rsi, &message, sizeof message)) return false;
    if (call->orig_rax == SYS_recvmsg && message.msg_control != NULL) return false;
    vectors.rsi = (uintptr_t)message.msg_iov;
    vectors.rdx = message.msg_iovlen;
    if (!advance_vectors(memory, &vectors)) return false;
    message = (struct msghdr){.msg_iov = (struct iovec *)(uintptr_t)vectors.rsi, .msg_iovlen = vectors.rdx};
    call->rsi = call->rsp = vectors.rsp - sizeof message;
    return write_tracee(memory, call->rsi, &message, sizeof message);
}

/* The kernel has already advanced the offset of sendfile(2). */
static bool advance_sendfile(struct user_regs_struct *call) {
    unsigned long long unused_address = 0;
    return advance_buffer(&unused_address, &call->r10, call->rax);
}

static bool advance_arguments(int memory, struct user_regs_struct *call, const void *context) {
    (void)context;
    if (call->orig_rax == SYS_sendfile) return advance_sendfile(call);
    if (call->orig_rax == SYS_sendmsg || call->orig_rax == SYS_recvmsg) return advance_message(memory, call);
    if (call->orig_rax == SYS_writev) return advance_vectors(memory, call);
    return call->orig_rax == SYS_getrandom ? advance_buffer(&call->rdi, &call->rsi, call->rax)
                                           : advance_buffer(&call->rsi, &call->rdx, call->rax);
}

void continue_short_transfer(pid_t tid, struct user_regs_struct *registers) {
    if ((long long)registers->rax > 0 && is_complete_transfer(tid, registers))
        repeat_in_stub(tid, registers, advance_arguments, NULL);
}
