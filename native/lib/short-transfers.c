/*
 * Continues a system call that a freeze or a ptrace stop has ended with a short count; see short-transfers.h.
 * The thread repeats the call for the remaining bytes in a stub, which adds the earlier count to the result
 * and jumps back. The stub stays in the padding behind the program's code, and its data is on the stack.
 */
#include "lib/short-transfers.h"

#include "lib/mappings.h"
#include "lib/page-flags.h"
#include "lib/proc.h"

#include <elf.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

enum {
    CODE_SEGMENT_64 = 0x33,
    ERESTARTNOHAND = 514,            /* the kernel restarts the call, unless a signal handler runs */
    MAX_TRANSFER_BYTES = 0x7ffff000, /* the kernel's MAX_RW_COUNT */
    MAX_PROGRAM_HEADERS = 64,
    MAX_VECTORS = 1024,      /* IOV_MAX */
    MAX_COPIED_VECTORS = 64, /* a thread's stack may be small */
    PARTIAL_SEND_FLAGS = MSG_DONTWAIT | MSG_FASTOPEN | MSG_OOB | MSG_ZEROCOPY, /* unsafe to repeat */
    RED_ZONE_BYTES = 128,
    SYSCALL_BYTES = 2,
};

/* The stub's data, in the order in which the stub pops the values. The registers are the original call's. */
struct frame {
    uint64_t transferred, rdi, rsi, rdx, rip, rsp;
};

/* An error after partial progress yields the partial count, as in the kernel. `syscall` clobbers rcx too. */
static const unsigned char STUB[] = {
    0x0f, 0x05,             /* syscall */
    0x31, 0xc9,             /* xor %ecx, %ecx */
    0x48, 0x85, 0xc0,       /* test %rax, %rax */
    0x48, 0x0f, 0x48, 0xc1, /* cmovs %rcx, %rax */
    0x59,                   /* pop %rcx */
    0x48, 0x01, 0xc8,       /* add %rcx, %rax */
    0x5f, 0x5e, 0x5a,       /* pop %rdi; pop %rsi; pop %rdx */
    0x59, 0x5c,             /* pop %rcx; pop %rsp */
    0xff, 0xe1,             /* jmp *%rcx, because a shadow stack would reject `ret` */
};

static bool read_memory(int memory, uint64_t address, void *data, size_t size) {
    return pread(memory, data, size, (off_t)address) == (ssize_t)size;
}

static bool write_memory(int memory, uint64_t address, const void *data, size_t size) {
    return pwrite(memory, data, size, (off_t)address) == (ssize_t)size;
}

static bool has_code(int memory, uint64_t address, size_t size) {
    unsigned char code[sizeof STUB];
    return read_memory(memory, address, code, size) && memcmp(code, STUB, size) == 0;
}

/*
 * Returns the address at which a code segment of the ELF file at `base` ends in the last page of `code`, if
 * the stub fits into the rest of that page. Returns 0 otherwise.
 */
static uint64_t find_padding(int memory, uint64_t base, const struct mapping *code) {
    Elf64_Ehdr header;
    Elf64_Phdr segments[MAX_PROGRAM_HEADERS];
    if (!read_memory(memory, base, &header, sizeof header) || memcmp(header.e_ident, ELFMAG, SELFMAG) != 0 ||
        header.e_phnum > MAX_PROGRAM_HEADERS ||
        !read_memory(memory, base + header.e_phoff, segments, header.e_phnum * sizeof *segments))
        return 0;
    const Elf64_Phdr *first = NULL;
    for (const Elf64_Phdr *segment = segments; segment < segments + header.e_phnum; segment++) {
        if (segment->p_type != PT_LOAD) continue;
        if (first == NULL) first = segment;
        const uint64_t end = base - (first->p_vaddr - first->p_offset) + segment->p_vaddr + segment->p_memsz;
        if ((segment->p_flags & PF_X) != 0 && end > code->end - KRG_PAGE_BYTES &&
            end <= code->end - sizeof STUB)
            return end;
    }
    return 0;
}

/* Writes the stub into the first file that has space, which is usually the executable. Returns 0 on failure.
 */
static uint64_t place_stub(int memory, pid_t tid) {
    char path[64], line[4608];
    struct mapping mapping, first = {0};
    uint64_t address = 0;
    snprintf(path, sizeof path, "/proc/%d/maps", tid);
    FILE *maps = fopen(path, "re");
    while (maps != NULL && address == 0 && fgets(line, sizeof line, maps) != NULL) {
        if (!parse_mapping(line, &mapping) || mapping.inode == 0) continue;
        if (mapping.inode != first.inode) first = mapping;
        if (strcmp(mapping.permissions, "r-xp") == 0) address = find_padding(memory, first.start, &mapping);
    }
    if (maps != NULL) fclose(maps);
    return address != 0 && write_memory(memory, address, STUB, sizeof STUB) ? address : 0;
}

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
    case SYS_recvfrom:
        if ((call->r10 & ~(unsigned long)MSG_NOSIGNAL) != MSG_WAITALL || !is_stream_socket(path))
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
    if (count > MAX_VECTORS || !read_memory(memory, call->rsi, vectors, count * sizeof *vectors))
        return false;
    struct iovec *next = vectors;
    for (; count > 0 && skipped >= next->iov_len; count--, next++) skipped -= next->iov_len;
    if (count == 0 || count > MAX_COPIED_VECTORS) return false;
    *next = (struct iovec){(char *)next->iov_base + skipped, next->iov_len - skipped};
    call->rdx = count;
    call->rsi = call->rsp -= count * sizeof *next;
    return write_memory(memory, call->rsi, next, count * sizeof *next);
}

/* Copies the header of sendmsg(2) too. The control messages have left with the first byte. */
static bool advance_message(int memory, struct user_regs_struct *call) {
    struct msghdr message;
    struct user_regs_struct vectors = *call;
    if (!read_memory(memory, call->rsi, &message, sizeof message)) return false;
    vectors.rsi = (uintptr_t)message.msg_iov;
    vectors.rdx = message.msg_iovlen;
    if (!advance_vectors(memory, &vectors)) return false;
    message = (struct msghdr){.msg_iov = (struct iovec *)(uintptr_t)vectors.rsi, .msg_iovlen = vectors.rdx};
    call->rsi = call->rsp = vectors.rsp - sizeof message;
    return write_memory(memory, call->rsi, &message, sizeof message);
}

static bool advance_arguments(int memory, struct user_regs_struct *call) {
    if (call->orig_rax == SYS_sendmsg) return advance_message(memory, call);
    if (call->orig_rax == SYS_writev) return advance_vectors(memory, call);
    return call->orig_rax == SYS_getrandom ? advance_buffer(&call->rdi, &call->rsi, call->rax)
                                           : advance_buffer(&call->rsi, &call->rdx, call->rax);
}

static bool enter_stub(int memory, pid_t tid, struct user_regs_struct *call) {
    struct frame frame = {0, call->rdi, call->rsi, call->rdx, call->rip, call->rsp};
    uint64_t stub = call->rip - SYSCALL_BYTES;
    if (!has_code(memory, stub, SYSCALL_BYTES)) return false; /* `int $0x80` has other call numbers */
    /* A call that is interrupted again keeps its frame, so that the stack does not grow. */
    const bool is_in_stub = has_code(memory, stub, sizeof STUB);
    if (is_in_stub && !read_memory(memory, call->rsp, &frame, sizeof frame)) return false;
    frame.transferred += call->rax;
    call->rsp = (frame.rsp - RED_ZONE_BYTES) & ~15ULL;
    if (!advance_arguments(memory, call) || (!is_in_stub && (stub = place_stub(memory, tid)) == 0))
        return false;
    call->rsp -= sizeof frame;
    call->rip = stub + SYSCALL_BYTES;
    call->rax = -(unsigned long long)ERESTARTNOHAND;
    return write_memory(memory, call->rsp, &frame, sizeof frame);
}

/* Another thread's execve(2) kills a traced leader, and gives the leader's ID to the new program. */
static bool is_still_traced(pid_t tid) {
    siginfo_t stop;
    return ptrace(PTRACE_GETSIGINFO, tid, NULL, &stop) == 0 &&
           stop.si_code != (SIGTRAP | PTRACE_EVENT_EXEC << 8);
}

void continue_short_transfer(pid_t tid, struct user_regs_struct *registers) {
    char path[64];
    struct user_regs_struct call = *registers;
    if (call.cs != CODE_SEGMENT_64 || (long long)call.rax <= 0 || !is_complete_transfer(tid, &call)) return;
    snprintf(path, sizeof path, "/proc/%d/mem", tid);
    const int memory = open(path, O_RDWR | O_CLOEXEC);
    if (memory < 0) return;
    if (is_still_traced(tid) && enter_stub(memory, tid, &call)) *registers = call;
    close(memory);
}
