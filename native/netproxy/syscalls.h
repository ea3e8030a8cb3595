/*
 * The system call allowlists of krg-netproxy (see lib/syscall-filter.h). Each process installs its list
 * before it reads from another node. Each function returns false after fail().
 */
#pragma once
#include <stdbool.h>

/*
 * For the home endpoint. A restricted endpoint (home/address-filter.h) cannot listen, create Unix sockets or
 * open files.
 */
bool allow_home_syscalls(bool is_restricted);

/* For the remote endpoint. */
bool allow_remote_syscalls(void);

/* For the process that reserves ports in the sandbox. The process may still switch its credentials. */
bool allow_port_holder_syscalls(void);

/* For the broker of a restricted home endpoint (home/broker.h). */
bool allow_broker_syscalls(void);

/* For the process that adds the home node's addresses to the sandbox (remote/addresses.h). */
bool allow_address_helper_syscalls(void);
