/*
 * A build tool that compiles the two deny lists of lib/seccomp-filter.c with libseccomp, and prints their
 * instructions as a C header. Compiling them at run time would delay every krgrun, and krg-confinement could
 * not recognize the filter by its instructions after an update of the library.
 */
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/net.h>
#include <linux/netlink.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sched.h>
#include <seccomp.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#define UNCHECKPOINTABLE_CALLS                                                                               \
    "io_uring_setup", "io_uring_enter", "io_uring_register", "landlock_create_ruleset", "landlock_add_rule", \
        "landlock_restrict_self"

/*
 * Keyrings belong to the user and not to a namespace. Since Linux 6.18, open_by_handle_at(2) can open a
 * user's other namespaces without the ptrace check that Landlock denies. Landlock forbids mounting, but not
 * a detached mount from fsopen(2), and every mount of cgroup2 consists of the node's own directories.
 * syslog(2) shows the node's kernel log, unless kernel.dmesg_restrict is set.
 */
#define CONFINEMENT_CALLS "add_key", "request_key", "keyctl", "open_by_handle_at", "fsopen", "syslog"

static void check(int result, const char *subject) {
    if (result != 0) errx(1, "libseccomp fails with error %d for %s", -result, subject);
}

/*
 * statmount(2), listmount(2) and listns(2), which show the owner of a user namespace the mounts and
 * namespaces in it. libseccomp 2.5 does not know these calls. Their numbers are the same in x86-64 and i386.
 */
static const unsigned NAMESPACE_QUERIES[] = {457, 458, 470};

/*
 * Leaves `call` only Unix and IP sockets, and the netlink protocol that CRIU needs for a dump.
 *
 * Other netlink protocols take the RTNL lock, and can address the network namespace of any PID. The kernel
 * allows that if the user owns the namespace, and does not ask Landlock.
 */
static void deny_other_families(scmp_filter_ctx filter, int call) {
    const uint32_t deny = SCMP_ACT_ERRNO(ENOSYS);
    for (unsigned family = AF_INET + 1; family < AF_NETLINK; family++)
        if (family != AF_INET6)
            check(seccomp_rule_add(filter, deny, call, 1, SCMP_A0(SCMP_CMP_EQ, family)), "socket");
    check(seccomp_rule_add(filter, deny, call, 1, SCMP_A0(SCMP_CMP_GT, AF_NETLINK)), "socket");
    /* The kernel replaces AF_INET with AF_PACKET for this type. The mask removes flags such as SOCK_CLOEXEC.
     */
    check(seccomp_rule_add(filter, deny, call, 2, SCMP_A0(SCMP_CMP_EQ, AF_INET),
                           SCMP_A1(SCMP_CMP_MASKED_EQ, 0xf, SOCK_PACKET)),
          "socket");
    check(seccomp_rule_add(filter, deny, call, 2, SCMP_A0(SCMP_CMP_EQ, AF_NETLINK),
                           SCMP_A2(SCMP_CMP_NE, NETLINK_SOCK_DIAG)),
          "socket");
}

/*
 * A network namespace does not isolate every address family: AF_VSOCK reaches the node's services and its
 * hypervisor. Landlock does not cover prlimit(2), with which a process could end its user's other guests.
 */
static void add_confinement_rules(scmp_filter_ctx filter) {
    const uint32_t deny = SCMP_ACT_ERRNO(ENOSYS);
    deny_other_families(filter, SCMP_SYS(socket));
    deny_other_families(filter, SCMP_SYS(socketpair));
    check(seccomp_rule_add(filter, deny, SCMP_SYS(prlimit64), 2, SCMP_A0(SCMP_CMP_NE, 0),
                           SCMP_A2(SCMP_CMP_NE, 0)),
          "prlimit64");
}

/*
 * Some kernels hand out a user's other namespaces without the ptrace check, as NS_MNT_GET_NEXT does since
 * Linux 6.12. Entering one of the user's own user namespaces would give a process the capabilities to leave
 * the sandbox. The type 0 admits any namespace. CRIU still enters the sandbox by naming the other types.
 */
static void deny_user_namespaces(scmp_filter_ctx filter) {
    const uint32_t deny = SCMP_ACT_ERRNO(ENOSYS);
    check(seccomp_rule_add(filter, deny, SCMP_SYS(setns), 1, SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, 0)),
          "setns");
    check(seccomp_rule_add(filter, deny, SCMP_SYS(setns), 1,
                           SCMP_A1(SCMP_CMP_MASKED_EQ, CLONE_NEWUSER, CLONE_NEWUSER)),
          "setns");
}

/*
 * The socket ioctls that a tainted tree may use. Each either takes no machine-wide lock, or accesses the
 * caller's memory only outside that lock. SIOCPROTOPRIVATE is SIOCUNIXFILE, which CRIU needs.
 */
static const unsigned ALLOWED_SOCKET_IOCTLS[] = {
    FIOSETOWN,        SIOCSPGRP,    FIOGETOWN,    SIOCGPGRP,   SIOCATMARK,      SIOCGSTAMP_OLD,
    SIOCGSTAMPNS_OLD, SIOCGIFNAME,  SIOCGIFFLAGS, SIOCGIFADDR, SIOCGIFNETMASK,  SIOCGIFMTU,
    SIOCGIFHWADDR,    SIOCGIFINDEX, SIOCOUTQNSD,  SIOCGSKNS,   SIOCPROTOPRIVATE};
enum { SOCKET_IOCTLS = 0x8900, WIRELESS_IOCTLS = 0x8b00, IOCTLS_PER_TYPE = 0x100 };

/* The socket options that access the caller's memory under a machine-wide lock. The bounds are inclusive. */
static const struct {
    unsigned level, first, last;
} LOCKING_OPTIONS[] = {
    {SOL_IP, IP_ADD_MEMBERSHIP, MCAST_MSFILTER},
    {SOL_IP, 64, 2047}, /* netfilter's tables, multicast routing and IPVS */
    {SOL_IPV6, IPV6_ADDRFORM, IPV6_ADDRFORM},
    {SOL_IPV6, IPV6_ADD_MEMBERSHIP, IPV6_DROP_MEMBERSHIP},
    {SOL_IPV6, IPV6_JOIN_ANYCAST, IPV6_LEAVE_ANYCAST},
    {SOL_IPV6, MCAST_JOIN_GROUP, MCAST_MSFILTER},
    {SOL_IPV6, 64, 65},   /* netfilter's tables */
    {SOL_IPV6, 192, 255}, /* multicast routing */
};

/*
 * Returns the size of the largest aligned block of values that starts at `first` and ends by `last`. A rule
 * can compare an argument only once, so a range of values needs one masked comparison for each such block.
 */
static unsigned block_size(unsigned first, unsigned last) {
    unsigned size = 1;
    while (first % (2 * size) == 0 && first + 2 * size - 1 <= last) size *= 2;
    return size;
}

/* Matches a block of values of an int argument. The kernel ignores the upper 32 bits of such an argument. */
static struct scmp_arg_cmp in_block(unsigned argument, unsigned first, unsigned size) {
    return SCMP_CMP(argument, SCMP_CMP_MASKED_EQ, UINT32_MAX & ~(size - 1), first);
}

static void deny_ioctls(scmp_filter_ctx filter, unsigned first, unsigned last) {
    for (unsigned size; first <= last; first += size) {
        size = block_size(first, last);
        check(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(ioctl), 1, in_block(1, first, size)),
              "ioctl");
    }
}

static void deny_locking_options(scmp_filter_ctx filter, int call) {
    for (size_t i = 0; i < sizeof LOCKING_OPTIONS / sizeof *LOCKING_OPTIONS; i++)
        for (unsigned first = LOCKING_OPTIONS[i].first, size; first <= LOCKING_OPTIONS[i].last;
             first += size) {
            size = block_size(first, LOCKING_OPTIONS[i].last);
            check(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), call, 2,
                                   in_block(1, LOCKING_OPTIONS[i].level, 1), in_block(2, first, size)),
                  "socket option");
        }
}

/*
 * Some calls access the caller's memory while they hold the RTNL lock or a lock of netfilter, which all
 * network namespaces share. With a page whose fault never ends, a process could so block the node's network
 * configuration and its network proxies.
 */
static void deny_network_locks(scmp_filter_ctx filter) {
    unsigned first = SOCKET_IOCTLS;
    for (size_t i = 0; i < sizeof ALLOWED_SOCKET_IOCTLS / sizeof *ALLOWED_SOCKET_IOCTLS; i++) {
        if (ALLOWED_SOCKET_IOCTLS[i] < first) errx(1, "ALLOWED_SOCKET_IOCTLS is not in ascending order");
        deny_ioctls(filter, first, ALLOWED_SOCKET_IOCTLS[i] - 1);
        first = ALLOWED_SOCKET_IOCTLS[i] + 1;
    }
    deny_ioctls(filter, first, SOCKET_IOCTLS + IOCTLS_PER_TYPE - 1);
    deny_ioctls(filter, WIRELESS_IOCTLS, WIRELESS_IOCTLS + IOCTLS_PER_TYPE - 1);
    deny_locking_options(filter, SCMP_SYS(setsockopt));
    deny_locking_options(filter, SCMP_SYS(getsockopt));
    /* The i386 call has the level and the option in memory, which a filter cannot read. */
    for (unsigned call = SYS_SETSOCKOPT; call <= SYS_GETSOCKOPT; call++)
        check(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(socketcall), 1,
                               SCMP_A0(SCMP_CMP_EQ, call)),
              "socketcall");
}

static void print_instruction(struct sock_filter instruction) {
    printf("    {%#x, %u, %u, %#x},\n", instruction.code, instruction.jt, instruction.jf, instruction.k);
}

/* Prints instructions that precede libseccomp's, whose jumps are all relative. */
static void deny_namespace_queries(void) {
    print_instruction(
        (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)));
    for (size_t i = 0; i < sizeof NAMESPACE_QUERIES / sizeof *NAMESPACE_QUERIES; i++) {
        print_instruction(
            (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, NAMESPACE_QUERIES[i], 0, 1));
        print_instruction((struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SCMP_ACT_ERRNO(ENOSYS)));
    }
}

/*
 * Prints the array `name`: a filter that makes `calls` fail with ENOSYS in the x86-64, i386 and x32 ABIs. The
 * confinement denies x32 as a whole, because libseccomp compares only 32 of an x32 argument's 64 bits.
 */
static void print_filter(const char *name, const char *const *calls, bool is_confinement) {
    struct sock_filter instruction;
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    int file = memfd_create(name, 0);
    check(seccomp_arch_add(filter, SCMP_ARCH_X86), "i386");
    if (is_confinement)
        check(seccomp_attr_set(filter, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ERRNO(ENOSYS)), "x32");
    else check(seccomp_arch_add(filter, SCMP_ARCH_X32), "x32");
    for (; *calls != NULL; calls++)
        check(seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), seccomp_syscall_resolve_name(*calls), 0),
              *calls);
    if (is_confinement) add_confinement_rules(filter);
    if (is_confinement) deny_user_namespaces(filter);
    if (is_confinement) deny_network_locks(filter);
    check(seccomp_export_bpf(filter, file), name);
    printf("static const struct sock_filter %s[] = {\n", name);
    if (is_confinement) deny_namespace_queries();
    for (lseek(file, 0, SEEK_SET); read(file, &instruction, sizeof instruction) == sizeof instruction;)
        print_instruction(instruction);
    puts("};");
}

int main(void) {
    print_filter("KRGRUN_FILTER", (const char *[]){UNCHECKPOINTABLE_CALLS, NULL}, false);
    print_filter("CONFINEMENT_FILTER", (const char *[]){UNCHECKPOINTABLE_CALLS, CONFINEMENT_CALLS, NULL},
                 true);
    return fflush(stdout) != 0;
}
