/*
 * Keeps a restricted homefs file server from working in very deep directories. For a rename, the kernel
 * visits all ancestors while it holds rename_lock, on which every path lookup of the machine waits. The
 * server checks each change of a name, and not only the creation of a directory, because concurrent renames
 * could stack directories beyond the limit.
 */
#pragma once
#include <stdbool.h>

/* Whether names may be created, renamed or removed in `directory`, which may be an O_PATH descriptor. */
bool is_within_depth_limit(int directory);
