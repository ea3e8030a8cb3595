/*
 * The system call allowlists of krg-netproxy (see base/privileges/syscall-filter.h). Each process installs
 * its list before it reads from another node. Each function returns false after fail().
 */
#pragma once
#include <stdbool.h>

/* For the home endpoint. */
bool allow_home_syscalls(void);

/* For the remote endpoint. */
bool allow_remote_syscalls(void);

/* For the process that reserves ports in the sandbox. The process may still switch its credentials. */
bool allow_port_holder_syscalls(void);

/* For the process that adds the home node's addresses to the sandbox (remote/addresses.h). */
bool allow_address_helper_syscalls(void);
