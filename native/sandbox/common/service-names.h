/*
 * Names of the Unix socket services that krg-netproxy offers to migrated processes. A service's name is the
 * path of its socket relative to the home node's /run.
 */
#pragma once
#include <stdbool.h>
#include <string.h>

/* Includes the terminating NUL. */
enum { MAX_SERVICE_NAME_BYTES = 100 };

/*
 * The descriptor for the sandbox's /run in the process that keeps the sandbox's namespaces alive (the holder,
 * sandbox/homefs/remote/sandbox.h). krg-netproxy creates the service sockets in that directory.
 */
enum { HOLDER_RUN_FD = 3 };

/* The syslog socket, to which /dev/log points. */
#define LOG_SERVICE "systemd/journal/dev-log"

/*
 * Returns true if a service with this name may be offered. Sockets of user sessions (user/) must not be
 * exposed to other nodes, and each node has its own krg sockets (krg*).
 */
static inline bool is_service_name(const char *name) {
    return *name != '\0' && *name != '/' && strlen(name) < MAX_SERVICE_NAME_BYTES &&
           strstr(name, "..") == NULL && strncmp(name, "user/", 5) != 0 && strncmp(name, "krg", 3) != 0;
}
