/*
 * Part of krg-skip.so and krg-ctty.so, which are preloaded into CRIU. Moves CRIU into a sandbox: the
 * namespaces in which a migrated process sees the files and network of its home node.
 *
 * CRIU must load its libraries from this node, because it has capabilities that the sandbox's owner must not
 * obtain. CRIU therefore enters the sandbox only in its first recv(), when it is fully loaded and waiting for
 * its RPC request. It then drops the capabilities that were needed to enter, and only then gets its socket.
 */
#include "base/system/no-libc.h"
#include "migration/preload/tcp-scan.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) ssize_t recv(int fd, void *buffer, size_t size, int flags);

enum { EXIT_REFUSED = 1 };

/*
 * KRG_SANDBOX lists descriptors: the sandbox's namespaces in the order in which they are entered, followed by
 * the image directory.
 */
enum { NAMESPACE_COUNT = 3, IMAGES_INDEX = NAMESPACE_COUNT, FD_COUNT };

static void read_numbers(const char *at, long *numbers, int count) {
    for (int i = 0; i < count; i++, at++)
        for (numbers[i] = 0; *at >= '0' && *at <= '9'; at++) numbers[i] = numbers[i] * 10 + (*at - '0');
}

/*
 * A CRIU that runs as root keeps the capabilities, as it does outside a sandbox. It needs them for programs
 * that run under krgrun's seccomp filter.
 */
static bool drop_setns_capabilities(void) {
    static const int DROPPED[] = {CAP_SYS_ADMIN, CAP_SYS_CHROOT};
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2];
    if (preload_syscall(SYS_getuid, 0, 0, 0, 0) == 0) return true;
    if (preload_syscall(SYS_capget, (long)&head, (long)sets, 0, 0) != 0) return false;
    for (int i = 0; i < 2; i++) {
        uint32_t keep_mask = ~(1U << DROPPED[i]);
        sets[0].effective &= keep_mask;
        sets[0].permitted &= keep_mask;
        sets[0].inheritable &= keep_mask;
    }
    return preload_syscall(SYS_capset, (long)&head, (long)sets, 0, 0) == 0;
}

/*
 * Enters the user namespace of a mapped user's sandbox, if there is one, so that the images get the IDs of
 * the home node. Entering grants every capability in a namespace that maps root, so the previous capabilities
 * are restored immediately.
 */
static bool enter_user_namespace(const char *number) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2];
    long fd;
    if (number == NULL) return true;
    read_numbers(number, &fd, 1);
    return preload_syscall(SYS_capget, (long)&head, (long)sets, 0, 0) == 0 &&
           preload_syscall(SYS_setns, fd, 0, 0, 0) == 0 &&
           preload_syscall(SYS_capset, (long)&head, (long)sets, 0, 0) == 0 &&
           preload_syscall(SYS_close, fd, 0, 0, 0) == 0;
}

static bool enter_sandbox(const char *fd_list) {
    static const int TYPES[NAMESPACE_COUNT] = {CLONE_NEWNET, CLONE_NEWUTS, CLONE_NEWNS};
    long numbers[FD_COUNT];
    const char *user_namespace = preload_getenv("KRG_USER_NAMESPACE=");
    bool ok = true;
    read_numbers(fd_list, numbers, FD_COUNT);
    for (int i = 0; i < NAMESPACE_COUNT; i++)
        ok = ok && preload_syscall(SYS_setns, numbers[i], TYPES[i], 0, 0) == 0;
    ok = ok && preload_syscall(SYS_fchdir, numbers[IMAGES_INDEX], 0, 0, 0) == 0 &&
         enter_user_namespace(user_namespace) && drop_setns_capabilities();
    /* Entering a user namespace has made CRIU non-dumpable, and so unable to read its own files in /proc. */
    if (ok && user_namespace != NULL) ok = preload_syscall(SYS_prctl, PR_SET_DUMPABLE, 1, 0, 0) == 0;
    for (int i = 0; i < FD_COUNT; i++) preload_syscall(SYS_close, numbers[i], 0, 0, 0);
    return ok;
}

/* Replaces the placeholder with the RPC socket, if that was withheld; see withhold_socket() in
 * migration/criu/criu-worker.c. */
static bool install_socket(int placeholder) {
    const char *text = preload_getenv("KRG_CRIU_SOCKET=");
    long socket, flags = preload_syscall(SYS_fcntl, placeholder, F_GETFD, 0, 0);
    if (text == NULL) return true;
    read_numbers(text, &socket, 1);
    return preload_syscall(SYS_dup3, socket, placeholder, flags == FD_CLOEXEC ? O_CLOEXEC : 0, 0) >= 0 &&
           preload_syscall(SYS_close, socket, 0, 0, 0) == 0;
}

ssize_t recv(int fd, void *buffer, size_t size, int flags) {
    static bool checked;
    const char *fd_list = checked ? NULL : preload_getenv("KRG_SANDBOX=");
    const bool is_ready = checked || ((fd_list == NULL || enter_sandbox(fd_list)) && install_socket(fd));
    checked = true;
    if (!is_ready) {
        static const char ERROR_TEXT[] = "Error (krg): cannot enter the sandbox\n";
        preload_syscall(SYS_write, 2, (long)ERROR_TEXT, sizeof ERROR_TEXT - 1, 0);
        preload_syscall(SYS_exit_group, EXIT_REFUSED, 0, 0, 0);
    }
    register long fourth __asm__("r10") = flags;
    register long fifth __asm__("r8") = 0;
    register long sixth __asm__("r9") = 0;
    long result;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(SYS_recvfrom), "D"((long)fd), "S"(buffer), "d"(size), "r"(fourth), "r"(fifth),
                       "r"(sixth)
                     : "rcx", "r11", "memory");
    if (result > 0 && (size_t)result <= size && inspect_dump_request != NULL)
        inspect_dump_request(buffer, (size_t)result);
    return preload_set_errno(result);
}
