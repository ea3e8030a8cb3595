/*
 * Fuzzes the messages that the source of a migration sends to `krg-pages fetch`: image files, and chunks of
 * memory that are installed through a real userfaultfd. An odd first byte of the input sets a quota.
 *
 * Links: pages
 * Replaces: tls_read tls_write tls_flush broker_open_image
 * Covers: migration/pages/link.c migration/pages/page-window.c migration/pages/images.c
 * migration/pages/address-space.c migration/pages/fetch.c
 */
#include "migration/pages/fetch.c"

#include "pages-link.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The guest's memory, in pages. The last missing pages are not mapped. */
enum { GUEST_PID = 1, FIRST_PAGE = 256, MAPPED_PAGES = 96, MISSING_PAGES = 100 };

int __wrap_broker_open_image(const char *name, bool from_start) {
    REQUIRE(strchr(name, '/') == NULL && name[0] != '.');
    return open(name, O_WRONLY | O_CREAT | (from_start ? O_TRUNC : 0), 0600);
}

static void add_guest(struct spaces *spaces) {
    const uint64_t start = FIRST_PAGE * KRG_PAGE_BYTES, size = MAPPED_PAGES * KRG_PAGE_BYTES;
    struct uffdio_register range = {.range = {start, size}, .mode = UFFDIO_REGISTER_MODE_MISSING};
    struct space *space = spaces_add(spaces, GUEST_PID);
    space->uffd = (int)syscall(SYS_userfaultfd, O_NONBLOCK | UFFD_USER_MODE_ONLY);
    mmap((void *)start, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
    REQUIRE(ioctl(space->uffd, UFFDIO_API, &(struct uffdio_api){.api = UFFD_API}) == 0);
    REQUIRE(ioctl(space->uffd, UFFDIO_REGISTER, &range) == 0);
    ranges_add(&space->missing, start, start + MISSING_PAGES * KRG_PAGE_BYTES);
    /* The guest has moved some of its missing pages with mremap(2). */
    ranges_remove(&space->missing, start + 80 * KRG_PAGE_BYTES, start + 88 * KRG_PAGE_BYTES);
    ranges_move(&space->missing, start + 8 * KRG_PAGE_BYTES, start + 80 * KRG_PAGE_BYTES, 4 * KRG_PAGE_BYTES);
}

static void play(struct reader input) {
    static struct guard guard;
    static struct fetch fetch;
    static const struct pollfd NO_EVENTS[POLL_SPACES];
    fetch.guard = &guard;
    fetch.agent.connection.fd = fetch.link.fd = fetch.store.file = -1;
    fetch.decoder.window.pages = map_for_input(WINDOW_PAGES * KRG_PAGE_BYTES);
    fetch.store.quota_bytes = read_u8(&input) % 2 * 20000;
    fetch.fill_allowed = fetch.ranges_known = fetch.store.quota_bytes == 0;
    if (fetch.ranges_known) add_guest(&fetch.spaces);
    for (struct reader message; next_message(&input, &message);) {
        if (!is_linked(&fetch.link)) {
            open_fuzzed_link(&fetch.link);
            handle_new_link(&fetch);
        }
        send_to_link(&message);
        work_on_link(&fetch, NO_EVENTS, now_ms());
        fetch_send_requests(&fetch);
        check_complete(&fetch);
        link_send(&fetch.link);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
