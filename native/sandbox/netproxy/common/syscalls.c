/* The system call allowlists of the processes of krg-netproxy. See syscalls.h. */
#include "sandbox/netproxy/common/syscalls.h"

#include "base/privileges/syscall-filter.h"

#include <fcntl.h>
#include <linux/keyctl.h>
#include <linux/netlink.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>

/* clang-format off */
#define ALLOW_INET_SOCKETS ALLOW_IF(socket, 0, AF_INET), ALLOW_IF(socket, 0, AF_INET6), ALLOW(bind)

/*
 * The event loop and the relaying of connections. Socket options and ioctl(2) requests are listed one by one,
 * because the remote endpoint has CAP_NET_ADMIN, and a socket in its node's own network namespace.
 */
#define ALLOW_RELAYING                                                                                         \
    ALLOW(accept), ALLOW(accept4), ALLOW(shutdown),                                                            \
    ALLOW(recvfrom), ALLOW(recvmsg), ALLOW(getsockname), ALLOW(getpeername),                   \
    ALLOW_IF(getsockopt, 1, SOL_SOCKET), ALLOW_IF(getsockopt, 1, IPPROTO_TCP),                                 \
    ALLOW_IF_BOTH(getsockopt, 1, IPPROTO_IPV6, 2, IPV6_V6ONLY),                                                \
    ALLOW_IF(setsockopt, 1, IPPROTO_TCP),                                                                      \
    ALLOW_IF(ioctl, 1, SIOCINQ), ALLOW_IF(ioctl, 1, SIOCOUTQ), ALLOW_IF(fcntl, 1, F_DUPFD_CLOEXEC), ALLOW(dup), \
    ALLOW_IF(ioctl, 1, SIOCATMARK),                                                                            \
    ALLOW(epoll_create1), ALLOW(epoll_ctl), ALLOW(epoll_wait), ALLOW(pread64), ALLOW(sysinfo),               \
    ALLOW_IF(ioctl, 1, TCGETS) /* isatty(3) */, ALLOW_IF_BOTH(prlimit64, 0, 0, 1, RLIMIT_DATA)

#define ALLOW_ANY_DESTINATION                                                                                  \
    ALLOW_INET_SOCKETS, ALLOW(connect), ALLOW(sendto), ALLOW(sendmsg), ALLOW_IF(setsockopt, 1, SOL_SOCKET)

#define ALLOW_PROTOCOL(family, protocol) ALLOW_IF_BOTH(socket, 0, family, 2, protocol)

static const struct syscall_rule HOME_RULES[] = {
    ALLOW_RELAYING, ALLOW_ANY_DESTINATION, ALLOW(listen), ALLOW(timerfd_create), ALLOW(timerfd_settime),
    ALLOW_PROTOCOL(AF_NETLINK, NETLINK_SOCK_DIAG),
    ALLOW_IF(setsockopt, 1, IPPROTO_IP), ALLOW_IF(setsockopt, 1, IPPROTO_IPV6),
    /* The services in /run. */
    ALLOW_IF(socket, 0, AF_UNIX), ALLOW_IF_MASKED(openat, 2, O_PATH, O_PATH), ALLOW(newfstatat), ALLOW(access),
    ALLOW(readlink),
};

static const struct syscall_rule REMOTE_RULES[] = {
    ALLOW_RELAYING, ALLOW_ANY_DESTINATION,
    ALLOW_IF_BOTH(setsockopt, 1, IPPROTO_IP, 2, IP_FREEBIND),
    /* The services in the sandbox's /run. */
    ALLOW_IF(socket, 0, AF_UNIX), ALLOW(listen), ALLOW(mkdir), ALLOW(unlink),
};

static const struct syscall_rule ADDRESS_HELPER_RULES[] = {
    ALLOW_PROTOCOL(AF_NETLINK, NETLINK_ROUTE), ALLOW(recvfrom), ALLOW_IF(sendto, 5, 0),
};

static const struct syscall_rule PORT_HOLDER_RULES[] = {
    ALLOW_INET_SOCKETS, ALLOW(recvfrom), ALLOW(sysinfo), ALLOW_IF(setsockopt, 1, SOL_SOCKET),
    ALLOW_IF_BOTH(setsockopt, 1, IPPROTO_IPV6, 2, IPV6_V6ONLY),
    /* switch_credentials(), which gives up the capabilities that these calls need. */
    ALLOW(setgroups), ALLOW(setresgid), ALLOW(setresuid), ALLOW(capget), ALLOW(capset),
    ALLOW_IF(prctl, 0, PR_SET_KEEPCAPS), ALLOW_IF_BOTH(prctl, 0, PR_SET_DUMPABLE, 1, 0),
    ALLOW_IF_BOTH(keyctl, 0, KEYCTL_JOIN_SESSION_KEYRING, 1, 0),
};
/* clang-format on */

bool allow_home_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(HOME_RULES);
}

bool allow_remote_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(REMOTE_RULES);
}

bool allow_port_holder_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(PORT_HOLDER_RULES);
}

bool allow_address_helper_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(ADDRESS_HELPER_RULES);
}
