/* The files that the other kernel has open. It knows them by numbers of this table, never by descriptors. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { MAX_HANDLES = 1 << 16 };

void init_handles(void);
void recover_handles(void);

/* Who can change a file by way of a mapping: a program that has it open to read and write. */
struct mapper {
    uint32_t node; /* of the file; 0: it is not open like that */
    uint32_t tree_pid;
};

/* Takes over `fd`. 0: there is no room for more. */
uint64_t add_handle(int fd, struct mapper mapper);

/* Whose work is what comes from a mapping over this handle. The other kernel takes any that it has of the
 * file: where those are of several programs it is NO_PROGRAM, and none of these can have it undone. */
uint32_t mapping_tree_pid(uint64_t handle);

/* Whether so many are open that what nobody uses at the moment should be closed. */
bool is_near_handle_limit(void);

/* Its descriptor until put_handle(), or -EBADF. */
int pin_handle(uint64_t handle);
void unpin_handle(uint64_t handle);

/* Closes it when nobody uses it any more. One that is not there has been closed already. */
void close_handle(uint64_t handle);

/* Appends the descriptors that are kept; returns how many there are then. */
size_t list_handle_descriptors(int *into, size_t count);
