/*
 * Places the stub in which a thread repeats a system call; see call-stub.h. The stub stays in the padding
 * behind the program's code, and its data is on the stack.
 */
#include "migration/tracing/call-stub.h"

#include "base/files/read-line.h"
#include "migration/memory/mappings.h"
#include "migration/memory/page-flags.h"

#include <elf.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <unistd.h>

enum {
    CODE_SEGMENT_64 = 0x33,
    ERESTARTNOHAND = 514, /* the kernel restarts the call, unless a signal handler runs */
    MAX_PROGRAM_HEADERS = 64,
    RED_ZONE_BYTES = 128,
    SYSCALL_BYTES = 2,
};

/* The stub's data, in the order in which the stub pops the values. The registers are the original call's. */
struct frame {
    uint64_t transferred, rdi, rsi, rdx, r10, rip, rsp;
};
_Static_assert(sizeof(struct frame) == CALL_STUB_FRAME_BYTES, "call-stub.h must have the size of the frame");

/* An error after partial progress yields the partial count, as in the kernel. `syscall` clobbers rcx too. */
static const unsigned char STUB[] = {
    0x0f, 0x05,       /* syscall */
    0x59,             /* pop %rcx */
    0xe3, 0x0a,       /* jrcxz 2f */
    0x48, 0x85, 0xc0, /* test %rax, %rax */
    0x79, 0x02,       /* jns 1f */
    0x31, 0xc0,       /* xor %eax, %eax */
    0x48, 0x01, 0xc8, /* 1: add %rcx, %rax */
    0x5f, 0x5e, 0x5a, /* 2: pop %rdi; pop %rsi; pop %rdx */
    0x41, 0x5a,       /* pop %r10 */
    0x59, 0x5c,       /* pop %rcx; pop %rsp */
    0xff, 0xe1,       /* jmp *%rcx, because a shadow stack would reject `ret` */
};

bool read_tracee(int memory, uint64_t address, void *data, size_t size) {
    return pread(memory, data, size, (off_t)address) == (ssize_t)size;
}

bool write_tracee(int memory, uint64_t address, const void *data, size_t size) {
    return pwrite(memory, data, size, (off_t)address) == (ssize_t)size;
}

static bool has_code(int memory, uint64_t address, size_t size) {
    unsigned char code[sizeof STUB];
    return read_tracee(memory, address, code, size) && memcmp(code, STUB, size) == 0;
}

/*
 * Returns the address at which a code segment of the ELF file at `base` ends in the last page of `code`, if
 * the stub fits into the rest of that page. Returns 0 otherwise.
 */
static uint64_t find_padding(int memory, uint64_t base, const struct mapping *code) {
    Elf64_Ehdr header;
    Elf64_Phdr segments[MAX_PROGRAM_HEADERS];
    if (!read_tracee(memory, base, &header, sizeof header) || memcmp(header.e_ident, ELFMAG, SELFMAG) != 0 ||
        header.e_phnum > MAX_PROGRAM_HEADERS ||
        !read_tracee(memory, base + header.e_phoff, segments, header.e_phnum * sizeof *segments))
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
    while (maps != NULL && address == 0 && read_line(line, sizeof line, maps)) {
        if (!parse_mapping(line, &mapping) || mapping.inode == 0) continue;
        if (mapping.inode != first.inode) first = mapping;
        if (strcmp(mapping.permissions, "r-xp") == 0) address = find_padding(memory, first.start, &mapping);
    }
    if (maps != NULL) fclose(maps);
    return address != 0 && write_tracee(memory, address, STUB, sizeof STUB) ? address : 0;
}

static bool enter_stub(int memory, pid_t tid, struct user_regs_struct *call, argument_editor *edit,
                       const void *context) {
    struct frame frame = {0, call->rdi, call->rsi, call->rdx, call->r10, call->rip, call->rsp};
    uint64_t stub = call->rip - SYSCALL_BYTES;
    if (!has_code(memory, stub, SYSCALL_BYTES)) return false; /* `int $0x80` has other call numbers */
    /* A call that is interrupted again keeps its frame, so that the stack does not grow. */
    const bool is_in_stub = has_code(memory, stub, sizeof STUB);
    if (is_in_stub && !read_tracee(memory, call->rsp, &frame, sizeof frame)) return false;
    if ((long long)call->rax > 0) frame.transferred += call->rax;
    call->rsp = (frame.rsp - RED_ZONE_BYTES) & ~15ULL;
    if (!edit(memory, call, context) || (!is_in_stub && (stub = place_stub(memory, tid)) == 0)) return false;
    call->rsp -= sizeof frame;
    call->rip = stub + SYSCALL_BYTES;
    call->rax = -(unsigned long long)ERESTARTNOHAND;
    return write_tracee(memory, call->rsp, &frame, sizeof frame);
}

/* Another thread's execve(2) kills a traced leader, and gives the leader's ID to the new program. */
static bool is_still_traced(pid_t tid) {
    siginfo_t stop;
    return ptrace(PTRACE_GETSIGINFO, tid, NULL, &stop) == 0 &&
           stop.si_code != (SIGTRAP | PTRACE_EVENT_EXEC << 8);
}

void repeat_in_stub(pid_t tid, struct user_regs_struct *registers, argument_editor *edit,
                    const void *context) {
    char path[64];
    struct user_regs_struct call = *registers;
    if (call.cs != CODE_SEGMENT_64) return;
    snprintf(path, sizeof path, "/proc/%d/mem", tid);
    const int memory = open(path, O_RDWR | O_CLOEXEC);
    if (memory < 0) return;
    if (is_still_traced(tid) && enter_stub(memory, tid, &call, edit, context)) *registers = call;
    close(memory);
}
