/*
 * Disables setuid programs in a sandbox that has a proxied network but the node's own files. The sandbox's
 * user controls that network, and could answer the queries of su or sudo in the name of a directory server.
 */
#pragma once
#include <stdbool.h>

/*
 * Moves this process into a copy of its mount namespace, in which all mounts are nosuid. Later mounts of the
 * node still appear, because automounts must work, and keep their own options. Returns false after fail().
 */
bool enter_nosuid_mounts(void);
