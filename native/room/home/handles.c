/* The files that the other kernel has open. It knows them by numbers of this table, never by descriptors. */
#include "room/home/handles.h"

#include "room/home/programs.h"
#include "room/keeper.h"
#include "room/wire.h"

#include <errno.h>
#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

struct handle {
    uint32_t generation; /* odd while it is open */
    int fd, users;
    bool closing;
    struct mapper mapper;
    uint32_t next; /* of those that are free */
};

static struct handle *handles;       /* shared */
static uint32_t first_free, highest; /* that has been open */
static int open_count, many_open;
static pthread_mutex_t using = PTHREAD_MUTEX_INITIALIZER;

void prepare_handles(void) {
    handles = share_memory(MOST_HANDLES * sizeof *handles, false);
}

void restore_handles(void) {
    struct rlimit limit = {0};
    getrlimit(RLIMIT_NOFILE, &limit);
    /* Half of them are for files that are known (room/home/nodes.c). */
    many_open = limit.rlim_cur / 4 < MOST_HANDLES / 2 ? (int)(limit.rlim_cur / 4) : MOST_HANDLES / 2;
    for (uint32_t i = MOST_HANDLES - 1; i > 0; i--) {
        struct handle *handle = &handles[i];
        handle->users = 0;
        if (handle->generation % 2 == 1 && !handle->closing) {
            open_count++;
            if (i > highest) highest = i;
            continue;
        }
        handle->generation += handle->generation % 2;
        handle->next = first_free;
        first_free = i;
    }
}

uint64_t add_handle(int fd, struct mapper mapper) {
    uint64_t number = 0;
    pthread_mutex_lock(&using);
    uint32_t index = first_free;
    if (index != 0) {
        struct handle *handle = &handles[index];
        first_free = handle->next;
        handle->fd = fd;
        handle->closing = false;
        handle->mapper = mapper;
        if (index > highest) highest = index;
        handle->generation++;
        open_count++;
        number = (uint64_t)handle->generation << 32 | index;
    }
    pthread_mutex_unlock(&using);
    if (number == 0) close(fd);
    return number;
}

bool are_many_open(void) {
    pthread_mutex_lock(&using);
    bool many = open_count > many_open;
    pthread_mutex_unlock(&using);
    return many;
}

static struct handle *find_locked(uint64_t number) {
    uint32_t index = (uint32_t)number;
    if (index == 0 || index >= MOST_HANDLES) return NULL;
    struct handle *handle = &handles[index];
    return handle->generation == number >> 32 && handle->generation % 2 == 1 ? handle : NULL;
}

int take_handle(uint64_t number) {
    pthread_mutex_lock(&using);
    struct handle *handle = find_locked(number);
    int fd = handle != NULL && !handle->closing ? handle->fd : -EBADF;
    if (fd >= 0) handle->users++;
    pthread_mutex_unlock(&using);
    return fd;
}

uint32_t mapper_of(uint64_t number) {
    if (last_mark() == 0) return NO_PROGRAM; /* nobody asks */
    pthread_mutex_lock(&using);
    const struct handle *own = find_locked(number);
    const struct mapper mapper = own != NULL ? own->mapper : (struct mapper){0};
    bool several = false;
    for (const struct handle *at = handles; mapper.node != 0 && at <= handles + highest; at++) {
        if (at->generation % 2 == 0 || at->mapper.node != mapper.node) continue;
        if (at->mapper.program == mapper.program) continue;
        several = true;
        lose_since(at->mapper.program, last_mark());
    }
    pthread_mutex_unlock(&using);
    if (several) lose_since(mapper.program, last_mark());
    return several ? NO_PROGRAM : mapper.program;
}

/* Whoever is killed in here leaves a descriptor that is nobody's. */
static void free_locked(struct handle *handle) {
    int fd = handle->fd;
    if (!handle->closing || handle->users > 0) return;
    handle->generation++;
    open_count--;
    handle->next = first_free;
    first_free = (uint32_t)(handle - handles);
    close(fd);
}

void put_handle(uint64_t number) {
    pthread_mutex_lock(&using);
    struct handle *handle = find_locked(number);
    if (handle != NULL) {
        handle->users--;
        free_locked(handle);
    }
    pthread_mutex_unlock(&using);
}

void close_handle(uint64_t number) {
    pthread_mutex_lock(&using);
    struct handle *handle = find_locked(number);
    if (handle != NULL && !handle->closing) {
        handle->closing = true;
        free_locked(handle);
    }
    pthread_mutex_unlock(&using);
}

size_t list_handle_descriptors(int *into, size_t count) {
    for (uint32_t i = 1; i < MOST_HANDLES; i++)
        if (handles[i].generation % 2 == 1 && !handles[i].closing) into[count++] = handles[i].fd;
    return count;
}
