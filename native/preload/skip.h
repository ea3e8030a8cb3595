/* Which ranges of the process that CRIU is looking at shall be hidden. What the file does not name is
 * shown. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Whether `fd` is a pagemap of a process of which something is to be hidden; its ranges are the current
 * ones then. */
bool skip_load_for(int fd);

/* End of the current range that holds `address`, or 0. */
uint64_t skip_end_of_range_at(uint64_t address);

/* Where the first current range behind `address` begins, at most `limit`. */
uint64_t skip_next_range(uint64_t address, uint64_t limit);

/* An overlay that lies on another one shows a mapped file as the other's, which no namespace has mounted.
 * Returns the file of that name here in place of `fd`, if it is the same; else `fd`. */
int reopen_on_visible_mount(int fd);

/* What the ioctl SIOCUNIXFILE gives to those alone who have CAP_NET_ADMIN: the file of a Unix socket, opened
 * with O_PATH, found by its name. Returns -errno. */
long open_socket_file(int fd);
