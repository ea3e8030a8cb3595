/* Services that are heard on in the home's /run, by their names there. */
#pragma once
#include <stdbool.h>
#include <string.h>

/* With the NUL. */
enum { MAX_SERVICE_NAME_BYTES = 100 };

/* Where the system's log is to be found from /dev/log. */
#define LOG_SERVICE "systemd/journal/dev-log"

/* What belongs to a user's session is not for other nodes, and krg's own is each node's. */
static inline bool is_service_name(const char *name) {
    return *name != '\0' && *name != '/' && strlen(name) < MAX_SERVICE_NAME_BYTES &&
           strstr(name, "..") == NULL && strncmp(name, "user/", 5) != 0 && strncmp(name, "krg", 3) != 0;
}
