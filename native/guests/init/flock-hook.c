/* Reports flock(2) on a directory to homefs. See flock-hook.h. */
#include "guests/init/flock-hook.h"

#include "guests/init/btf.h"
#include "sandbox/homefs/common/protocol.h"

#include <fcntl.h>
#include <linux/bpf.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Constants from the headers of newer kernels. */
enum { SYSCALL_LSM_LIST_MODULES = 461, LSM_BPF = 109, HELPER_DYNPTR_FROM_MEM = 197, FUSE_MAGIC = 0x65735546 };

/* The BTF IDs of two functions, and the offsets of four members. */
struct kernel_layout {
    int file_lock, get_file_xattr;
    int f_inode, i_mode, i_sb, s_magic;
};

/* The kernel also attaches a program if the security module is inactive, and then never runs the program. */
static bool is_bpf_module_active(void) {
    uint64_t ids[32];
    uint32_t size = sizeof ids;
    long count = syscall(SYSCALL_LSM_LIST_MODULES, ids, &size, 0);
    while (count > 0)
        if (ids[--count] == LSM_BPF) return true;
    return false;
}

static bool read_kernel_layout(struct kernel_layout *kernel) {
    struct btf btf;
    if (!load_btf(&btf)) return false;
    *kernel = (struct kernel_layout){.file_lock = find_btf_function(&btf, "bpf_lsm_file_lock"),
                                     .get_file_xattr = find_btf_function(&btf, "bpf_get_file_xattr"),
                                     .f_inode = find_btf_member(&btf, "file", "f_inode"),
                                     .i_mode = find_btf_member(&btf, "inode", "i_mode"),
                                     .i_sb = find_btf_member(&btf, "inode", "i_sb"),
                                     .s_magic = find_btf_member(&btf, "super_block", "s_magic")};
    free_btf(&btf);
    return kernel->file_lock >= 0 && kernel->get_file_xattr >= 0 && kernel->f_inode >= 0 &&
           kernel->i_mode >= 0 && kernel->i_sb >= 0 && kernel->s_magic >= 0;
}

/* Returns a frozen map whose only value is the attribute's name, or -1. */
static int create_name_map(uint32_t flags) {
    static const char NAME[] = DIRECTORY_LOCK_ATTRIBUTE;
    static const uint32_t KEY = 0;
    static union bpf_attr create, update, freeze; /* static, because unused bytes must be zero */
    create.map_type = BPF_MAP_TYPE_ARRAY;
    create.key_size = sizeof KEY;
    create.value_size = sizeof NAME;
    create.max_entries = 1;
    create.map_flags = flags;
    int map = (int)syscall(SYS_bpf, BPF_MAP_CREATE, &create, sizeof create);
    update.map_fd = freeze.map_fd = (uint32_t)map;
    update.key = (uintptr_t)&KEY;
    update.value = (uintptr_t)NAME;
    if (syscall(SYS_bpf, BPF_MAP_UPDATE_ELEM, &update, sizeof update) == 0 &&
        syscall(SYS_bpf, BPF_MAP_FREEZE, &freeze, sizeof freeze) == 0)
        return map;
    close(map);
    return -1;
}

/* BPF instructions (Documentation/bpf/standardization/instruction-set.rst). Register 10 is the frame pointer.
 */
#define INSN(code, dst, src, offset, value) {code, dst, src, (int16_t)(offset), (int32_t)(value)}
#define SET(dst, value) INSN(BPF_ALU64 | BPF_MOV | BPF_K, dst, 0, 0, value)
#define COPY(dst, src) INSN(BPF_ALU64 | BPF_MOV | BPF_X, dst, src, 0, 0)
#define MASK(dst, value) INSN(BPF_ALU64 | BPF_AND | BPF_K, dst, 0, 0, value)
#define LOAD(size, dst, src, offset) INSN(BPF_LDX | BPF_MEM | size, dst, src, offset, 0)
#define SET_WIDE(dst, kind, value)                                                                           \
    INSN(BPF_LD | BPF_DW | BPF_IMM, dst, kind, 0, value), INSN(0, 0, 0, 0, (uint64_t)(value) >> 32)
#define SET_TO_STACK(dst) COPY(dst, 10), INSN(BPF_ALU64 | BPF_ADD | BPF_K, dst, 0, 0, -16)
#define CALL(kind, id) INSN(BPF_JMP | BPF_CALL, 0, kind, 0, id)
#define RETURN(value) SET(0, value), INSN(BPF_JMP | BPF_EXIT, 0, 0, 0, 0)
/* Skips the two instructions of RETURN if the comparison of the register's low 32 bits is true. */
#define RETURN_UNLESS(result, dst, comparison, value)                                                        \
    INSN(BPF_JMP32 | comparison | BPF_K, dst, 0, 2, value), RETURN(result)

/* Returns the loaded program, or -1. The program is sleepable, because it waits for a FUSE reply. */
static int load_program(const struct kernel_layout *kernel, const struct stat *pid_namespace, int name_map,
                        int buffer_map) {
    const struct bpf_insn code[] = {
        /* The hook's arguments are the file, which stays in register 6, and the type of the lock. */
        LOAD(BPF_DW, 6, 1, 0),
        LOAD(BPF_DW, 2, 1, 8),
        RETURN_UNLESS(0, 2, BPF_JNE, F_UNLCK),
        /* Allow every lock except on a directory of a FUSE file system. */
        LOAD(BPF_DW, 1, 6, kernel->f_inode),
        LOAD(BPF_H, 2, 1, kernel->i_mode),
        MASK(2, S_IFMT),
        RETURN_UNLESS(0, 2, BPF_JEQ, S_IFDIR),
        LOAD(BPF_DW, 1, 1, kernel->i_sb),
        LOAD(BPF_DW, 2, 1, kernel->s_magic),
        RETURN_UNLESS(0, 2, BPF_JEQ, FUSE_MAGIC),
        /* This helper fails for a process in another PID namespace. */
        SET_WIDE(1, 0, pid_namespace->st_dev),
        SET_WIDE(2, 0, pid_namespace->st_ino),
        SET_TO_STACK(3),
        SET(4, sizeof(struct bpf_pidns_info)),
        CALL(0, BPF_FUNC_get_ns_current_pid_tgid),
        RETURN_UNLESS(0, 0, BPF_JEQ, 0),
        /* Read the attribute. The value is irrelevant, but the kernel function demands a buffer. */
        SET_WIDE(1, BPF_PSEUDO_MAP_VALUE, buffer_map),
        SET(2, 1),
        SET(3, 0),
        SET_TO_STACK(4),
        CALL(0, HELPER_DYNPTR_FROM_MEM),
        COPY(1, 6),
        SET_WIDE(2, BPF_PSEUDO_MAP_VALUE, name_map),
        SET_TO_STACK(3),
        CALL(BPF_PSEUDO_KFUNC_CALL, kernel->get_file_xattr),
        /* Only the errors of a held call fail the lock. Other FUSE file systems just lack the attribute. */
        RETURN_UNLESS(-WRONG_NODE, 0, BPF_JNE, -WRONG_NODE),
        RETURN_UNLESS(-EINTR, 0, BPF_JNE, -EINTR),
        RETURN(0),
    };
    static union bpf_attr load;
    load.prog_type = BPF_PROG_TYPE_LSM;
    load.expected_attach_type = BPF_LSM_MAC;
    load.attach_btf_id = (uint32_t)kernel->file_lock;
    load.prog_flags = BPF_F_SLEEPABLE;
    load.insns = (uintptr_t)code;
    load.insn_cnt = sizeof code / sizeof *code;
    load.license = (uintptr_t)"Dual MIT/GPL"; /* security hooks accept only GPL-compatible programs */
    strcpy(load.prog_name, "krg_flock");
    return (int)syscall(SYS_bpf, BPF_PROG_LOAD, &load, sizeof load);
}

bool attach_flock_hook(void) {
    static union bpf_attr attach;
    struct kernel_layout kernel;
    struct stat pid_namespace;
    if (!is_bpf_module_active() || !read_kernel_layout(&kernel) ||
        stat("/proc/self/ns/pid", &pid_namespace) != 0)
        return false;
    int name_map = create_name_map(BPF_F_RDONLY_PROG), buffer_map = create_name_map(0);
    int program = load_program(&kernel, &pid_namespace, name_map, buffer_map);
    attach.raw_tracepoint.prog_fd = (uint32_t)program;
    /* Never closed: the descriptor keeps the program attached. */
    long link = syscall(SYS_bpf, BPF_RAW_TRACEPOINT_OPEN, &attach, sizeof attach);
    close(program);
    close(name_map);
    close(buffer_map);
    return link >= 0;
}
