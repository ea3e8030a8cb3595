/*
 * Part of krg-exec-watch: sets up an execve of krgrun in a traced program that is stopped before its first
 * instruction. krgrun then launches that program on another node. redirect.c drives the ptrace steps.
 */
#include "commands/exec-watch/exec-watch.h"

#include <elf.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * The new argument list must fit in the 128 KiB of free stack that the kernel's exec code provides from the
 * start. A program with more than MAX_ARGUMENTS arguments runs locally.
 */
enum {
    MAX_ARGUMENTS = 8192,
    MAX_STRING_BYTES = 4096,
    VDSO_BYTES = 8192,
    KRGRUN_ARGUMENTS = 4,
    STACK_GAP_BYTES = 1024
};

static const unsigned long long NO_SYSCALL = ~0ULL, CODE_SEGMENT_64 = 0x33;

struct process_image {
    int memory;
    /*
     * Addresses in the tracee: the stack pointer, the path of the executed file, and a syscall instruction.
     */
    uint64_t stack, file, instruction;
    uint64_t arguments[MAX_ARGUMENTS + 1]; /* argv pointers, terminated by 0 */
    uint64_t count;
};

static bool read_memory(const struct process_image *image, uint64_t address, void *to, size_t size) {
    return pread(image->memory, to, size, (off_t)address) == (ssize_t)size;
}

static bool find_syscall_instruction(struct process_image *image, uint64_t vdso) {
    unsigned char code[VDSO_BYTES];
    static const unsigned char syscall_opcode[] = {0x0f, 0x05};
    ssize_t size = vdso == 0 ? 0 : pread(image->memory, code, sizeof code, (off_t)vdso);
    const unsigned char *found =
        size <= 0 ? NULL : memmem(code, (size_t)size, syscall_opcode, sizeof syscall_opcode);
    if (found == NULL) return fail_redirect("no syscall instruction found in the vDSO");
    image->instruction = vdso + (uint64_t)(found - code);
    return true;
}

static bool read_auxv(struct process_image *image, pid_t pid) {
    char path[64];
    Elf64_auxv_t values[64];
    uint64_t vdso = 0;
    snprintf(path, sizeof path, "/proc/%d/auxv", pid);
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    ssize_t size = fd < 0 ? -1 : read(fd, values, sizeof values);
    if (fd >= 0) close(fd);
    image->file = 0;
    for (ssize_t i = 0; i < size / (ssize_t)sizeof *values; i++) {
        if (values[i].a_type == AT_EXECFN) image->file = values[i].a_un.a_val;
        if (values[i].a_type == AT_SYSINFO_EHDR) vdso = values[i].a_un.a_val;
        if (values[i].a_type == AT_SECURE && values[i].a_un.a_val != 0)
            return fail_redirect("the program gained privileges on exec (AT_SECURE)");
    }
    return image->file == 0 ? fail_redirect("the auxiliary vector has no AT_EXECFN")
                            : find_syscall_instruction(image, vdso);
}

static bool read_arguments(struct process_image *image) {
    if (!read_memory(image, image->stack, &image->count, sizeof image->count) || image->count < 1)
        return fail_redirect("the argument list is empty");
    if (image->count > MAX_ARGUMENTS)
        return fail_redirect("too many arguments (%llu)", (unsigned long long)image->count);
    return read_memory(image, image->stack + sizeof image->count, image->arguments,
                       (image->count + 1) * sizeof *image->arguments) ||
           fail_redirect("cannot read the program's arguments");
}

static bool are_strings_equal(const struct process_image *image, uint64_t left, uint64_t right) {
    char texts[2][4096];
    ssize_t sizes[2] = {pread(image->memory, texts[0], sizeof texts[0] - 1, (off_t)left),
                        pread(image->memory, texts[1], sizeof texts[1] - 1, (off_t)right)};
    if (sizes[0] <= 0 || sizes[1] <= 0) return false;
    texts[0][sizes[0]] = texts[1][sizes[1]] = '\0';
    return strcmp(texts[0], texts[1]) == 0;
}

/* krgrun resolves the path again. By then, /proc/self/exe is krgrun, and a descriptor may have been closed.
 */
static bool has_stable_path(const struct process_image *image) {
    char start[sizeof "/dev/fd/"] = "";
    if (pread(image->memory, start, sizeof start - 1, (off_t)image->file) <= 0)
        return fail_redirect("cannot read the program's path");
    return (strncmp(start, "/proc/", strlen("/proc/")) != 0 && strcmp(start, "/dev/fd/") != 0) ||
           fail_redirect("the program was executed through /proc or /dev/fd");
}

/*
 * Returns the index in argv at which the original command starts. For a script, the kernel has inserted the
 * interpreter and at most one interpreter argument before the script's path. Returns image->count if the path
 * is not found there.
 */
static uint64_t first_argument_index(const struct process_image *image, bool is_script) {
    if (!is_script) return 0;
    for (uint64_t i = 1; i <= 2 && i < image->count; i++)
        if (are_strings_equal(image, image->arguments[i], image->file)) return i;
    return image->count;
}

static uint64_t append_string(char *block, uint64_t base, size_t *at, const char *text) {
    uint64_t address = base + *at;
    memcpy(block + *at, text, strlen(text) + 1);
    *at += strlen(text) + 1;
    return address;
}

static bool write_execve_call(const struct process_image *image, uint64_t first, const char *krgrun,
                              struct user_regs_struct *registers) {
    char strings[MAX_STRING_BYTES];
    uint64_t pointers[MAX_ARGUMENTS + KRGRUN_ARGUMENTS + 1];
    size_t used = 0, count = KRGRUN_ARGUMENTS;
    uint64_t base = (image->stack - STACK_GAP_BYTES - sizeof strings) & ~15ULL,
             list = (base - sizeof pointers) & ~15ULL;
    if (strlen(krgrun) > sizeof strings / 2) return fail_redirect("the path of krgrun is too long");
    uint64_t path = append_string(strings, base, &used, krgrun);
    pointers[0] = append_string(strings, base, &used, "krgrun");
    pointers[1] = append_string(strings, base, &used, "--distant");
    pointers[2] = image->file;
    pointers[3] = append_string(strings, base, &used, "--");
    for (uint64_t i = first; i < image->count; i++) pointers[count++] = image->arguments[i];
    pointers[count++] = 0;
    if (pwrite(image->memory, strings, used, (off_t)base) != (ssize_t)used)
        return fail_redirect("cannot write to the program's stack: %m");
    ssize_t size = (ssize_t)(count * sizeof *pointers);
    if (pwrite(image->memory, pointers, (size_t)size, (off_t)list) != size)
        return fail_redirect("cannot write to the program's stack: %m");
    registers->orig_rax = NO_SYSCALL;
    registers->rax = SYS_execve;
    registers->rip = image->instruction;
    registers->rdi = path;
    registers->rsi = list;
    registers->rdx = image->stack + sizeof image->count + (image->count + 1) * sizeof *image->arguments;
    return true;
}

bool prepare_krgrun_execve(pid_t pid, bool is_script, const char *krgrun,
                           struct user_regs_struct *registers) {
    char path[64];
    struct process_image storage, *image = &storage;
    if (registers->cs != CODE_SEGMENT_64) return fail_redirect("32-bit programs are not supported");
    snprintf(path, sizeof path, "/proc/%d/mem", pid);
    image->memory = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (image->memory < 0) return fail_redirect("cannot open the program's memory: %m");
    image->stack = registers->rsp;
    bool ok = read_auxv(image, pid) && has_stable_path(image) && read_arguments(image);
    uint64_t first = ok ? first_argument_index(image, is_script) : 0;
    if (ok && first >= image->count) ok = fail_redirect("the script's interpreter is itself a script");
    ok = ok && write_execve_call(image, first, krgrun, registers);
    close(image->memory);
    return ok;
}
