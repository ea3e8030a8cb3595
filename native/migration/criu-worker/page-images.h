/* Receives the memory images of a user's CRIU (migration/criu/page-stream.h), and writes them into new files
 * of root's.
 */
#pragma once
#include <stdbool.h>

struct page_images {
    int pipe, socket; /* -1 if there is no stream, or the stream has ended */
    int file;         /* the current image, or -1 */
    int error;        /* the errno of the first failure, or 0 */
};

/* Creates the stream, with CRIU's ends as PAGE_STREAM_PIPE and PAGE_STREAM_SOCKET. Returns false with errno
 * set. */
bool open_page_stream(struct page_images *images);

/*
 * Handles the pending data and the next request, without waiting for CRIU. After an error, closes the stream,
 * so that CRIU fails and releases the tree.
 */
void receive_page_images(struct page_images *images, int destination);
