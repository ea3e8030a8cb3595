/*
 * The system call allowlists of krg-homefs (see base/privileges/syscall-filter.h). A supervisor installs the
 * list of its workers before the first worker starts, and so before any TLS handshake. Each function returns
 * false after fail().
 */
#pragma once
#include <stdbool.h>

/* For the file server on the home node. The server can neither create sockets nor execute programs. */
bool allow_server_syscalls(void);

/* For the FUSE client on the remote node. The client can open files only for reading. */
bool allow_client_syscalls(void);

/* For the holder of a finished sandbox, which only waits. */
bool allow_holder_syscalls(void);

/* For the helper of home/mount-shields.h. */
bool allow_shield_helper_syscalls(void);

/* For the mounter (remote/mounter.h). */
bool allow_mounter_syscalls(bool is_mapped);

/* For krg-mappings (mapping-helper.h), of the home end or of the remote end. */
bool allow_mapping_helper_syscalls(bool is_home);

/* For krg-busy and its holders (home/busy-programs.h). */
bool allow_busy_helper_syscalls(void);

/* For krg-watches (remote/watch-scanner.h). */
bool allow_watch_scanner_syscalls(void);

/* For krg-replayer (remote/replayer.h). */
bool allow_replayer_syscalls(void);
