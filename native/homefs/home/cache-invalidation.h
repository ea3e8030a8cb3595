/* What others change at home, told to the other kernel, which believes all else for long. */
#pragma once
#include "homefs/protocol.h"
#include "homefs/tls-link.h"

#include <stdbool.h>
#include <stdint.h>

/* As root, before the keeper. False with errno: this kernel cannot watch directories. */
bool init_invalidation(void);

/* In each worker; `again`: one was killed before, and with it what it had heard. */
void start_invalidation(bool is_restart);

/* Watches what is in a directory, or one file by whatever name; `fd` is open with O_PATH. */
void watch_node(uint32_t id, int fd);

/* Under the lock of the nodes, before one is forgotten. */
void unwatch_node(uint32_t id, int fd);

/* Whether names and attributes in this directory, or those of this file, may be believed for long. */
bool is_watched(uint32_t id);

/* Grows with every change, before the notice of it is sent. */
uint64_t current_change_count(void);

/* Whether this file, or something in this directory, may have changed since there were so many. */
bool has_changed(uint64_t since, uint32_t id);

/* Too much has changed, or nobody knows what: nothing is believed any more. */
void invalidate_all(void);

/* Whether it may be believed for long that there is nothing of that name. */
bool track_negative_entry(uint32_t directory, const char *name);

/* Answers the hello of a new connection, which is used from then on, and tells what was not heard over the
 * last one. False: it is broken. */
bool resume_session(struct tls_link *connection, struct hello *hello);

int fanotify_descriptor(void);
