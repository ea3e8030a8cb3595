/* Part of krg-skip.so: omits CRIU's scan for TCP sockets if the tree has none. See tcp-scan.c. */
#pragma once
#include <stddef.h>

/* Inspects a message that CRIU has received, which may be its dump request. Absent from krg-ctty.so. */
__attribute__((weak)) void inspect_dump_request(const char *request, size_t size);
