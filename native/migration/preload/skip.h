/*
 * Internal interfaces of krg-skip.so, which is preloaded into `criu dump` to hide address ranges that krg
 * transfers itself. The file named by KRG_SKIP lists those ranges, and all other memory stays visible to
 * CRIU.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * If `fd` is the /proc/PID/pagemap of a process, makes that process's hidden ranges the current ones. Returns
 * true if the process has any hidden range.
 */
bool skip_load_for(int fd);

/* Returns the end of the hidden range that contains `address`, or 0 if the address is not hidden. */
uint64_t skip_end_of_range_at(uint64_t address);

/* Returns the start of the first hidden range after `address`, or `limit` if that is lower. */
uint64_t skip_next_range(uint64_t address, uint64_t limit);

/*
 * When one overlay file system is stacked on another, /proc/PID/map_files shows a mapped file on the lower
 * overlay, which is not mounted in any namespace. If the file's path leads to the same file in this
 * namespace, closes `fd` and returns a descriptor of that file. Otherwise returns `fd`.
 */
int reopen_on_visible_mount(int fd);

/*
 * Emulates the ioctl SIOCUNIXFILE, which needs CAP_NET_ADMIN: opens the file of a Unix socket with O_PATH, by
 * the socket's bound path. Returns a descriptor or -errno.
 */
long open_socket_file(int fd);

/*
 * Emulates open_by_handle_at(2), which needs CAP_DAC_READ_SEARCH, for the file of an inotify watch on homefs.
 * `mount` is a descriptor on the file's mount. Returns an O_PATH descriptor or -errno.
 */
long open_homefs_handle(int mount, const void *handle);

/* Like open_homefs_handle(), for a file of this node whose path the agent has listed. */
long open_listed_handle(int mount, const void *handle);

/* Returns N if open(2) with `flags` would create the image pages-N.img, and that is streamed. Otherwise 0. */
uint32_t streamed_image_number(const char *name, int flags);

/* Returns a descriptor to which CRIU can write the image `number` (migration/criu/page-stream.h), or -errno.
 */
long open_streamed_image(uint32_t number);
