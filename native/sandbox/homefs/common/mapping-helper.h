/*
 * krg-mappings, a helper process of each end of krg-homefs. FUSE does not report mmap(2), so the helper finds
 * shared writable mappings in /proc/PID/maps. Reading those files needs CAP_SYS_PTRACE, which the endpoints
 * must not have, because they parse data from other nodes. The helper accepts only fixed-size queries, and
 * each answer is a few bits or the number of a system call, for which the helper reads /proc/PID/syscall.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Records the command line of krg-homefs, which the helper overwrites with its own name. */
void init_mapping_helper(char **arguments);

/* Gives a forked helper of krg-homefs a name and a command line of its own. */
void set_helper_title(const char *name);

/*
 * Starts the helper, which exits with the endpoint. Call as root, before supervise_worker(). The helper of a
 * remote end answers only queries about the processes of `uid`. Returns false with errno.
 */
bool start_mapping_helper(bool is_home, uid_t uid);

int mapping_helper_descriptor(void);

/*
 * For the remote end: whether the process of `thread` has a shared writable mapping of the file with this
 * inode number. Returns true if the helper does not reply in time.
 */
bool is_mapped_by_thread(uint32_t thread, uint64_t inode);

/*
 * For the remote end: returns the number of the system call in which the thread sleeps, or NO_CALL. Returns
 * CALL_UNKNOWN if the thread is not asleep yet, or if the helper does not reply in time.
 */
enum { NO_CALL = -1, CALL_UNKNOWN = -2 };
int find_system_call(uint32_t thread);

/*
 * For the remote end: whether the thread sleeps in an open(2) for plain reading, without flags such as
 * O_PATH, O_DIRECTORY or O_NOATIME. Returns false if the call is unknown.
 */
bool is_opening_for_reading(uint32_t thread);

/*
 * For the remote end: returns the TRANSFER_* flags (protocol.h) for a read or write of the thread. A call
 * that cannot be inspected counts as read(2) or write(2).
 */
uint32_t find_transfer_flags(uint32_t thread, bool is_write);

/*
 * For the remote end: explains on the standard error of the thread's process that the file belongs to another
 * node, or with `is_write` that changes to the file were discarded.
 */
void report_mapping_conflict(uint32_t thread, uint64_t inode, bool is_write);

/*
 * For the home end: whether another process on this node has a shared writable mapping of a file. A file
 * server marks a file as its sandbox's with such a mapping, which is write-only. The caller names the file by
 * the address of its own marker, or of a private mapping with PROT_NONE. Returns false after a timeout,
 * because any user could otherwise fail all remote mappings by blocking the reads of /proc/PID/maps. Other
 * users cannot hide the processes of the server's user, of the file's owner or of root, which are read first.
 */
bool is_mapped_by_others(const void *address);

/*
 * For the home end: whether the process `pid` is not one of krg's own, and has a file open with O_RDWR or
 * mapped writable. With `has_written`, only the first condition applies. `address` names the file as for
 * is_mapped_by_others().
 */
bool is_local_writer(uint32_t pid, const void *address, bool has_written);
