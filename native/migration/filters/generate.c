/*
 * A build tool that compiles the deny list of migration/common/seccomp-filter.c with libseccomp, and prints
 * its instructions as a C header. Compiling the list at run time would delay every krgrun, and
 * krg-confinement could not recognize the filter by its instructions after an update of the library.
 */
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <seccomp.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

static const char *const UNCHECKPOINTABLE_CALLS[] = {"io_uring_setup",
                                                     "io_uring_enter",
                                                     "io_uring_register",
                                                     "landlock_create_ruleset",
                                                     "landlock_add_rule",
                                                     "landlock_restrict_self",
                                                     NULL};

static void check(int result, const char *subject) {
    if (result != 0) errx(1, "libseccomp fails with error %d for %s", -result, subject);
}

/* Prints KRGRUN_FILTER, which makes the calls fail with ENOSYS in the x86-64, i386 and x32 ABIs. */
int main(void) {
    struct sock_filter instruction;
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    int file = memfd_create("filter", 0);
    check(seccomp_arch_add(filter, SCMP_ARCH_X86), "i386");
    check(seccomp_arch_add(filter, SCMP_ARCH_X32), "x32");
    for (const char *const *call = UNCHECKPOINTABLE_CALLS; *call != NULL; call++)
        check(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), seccomp_syscall_resolve_name(*call), 0),
              *call);
    check(seccomp_export_bpf(filter, file), "the instructions");
    puts("static const struct sock_filter KRGRUN_FILTER[] = {");
    for (lseek(file, 0, SEEK_SET); read(file, &instruction, sizeof instruction) == sizeof instruction;)
        printf("    {%#x, %u, %u, %#x},\n", instruction.code, instruction.jt, instruction.jf, instruction.k);
    puts("};");
    return fflush(stdout) != 0;
}
