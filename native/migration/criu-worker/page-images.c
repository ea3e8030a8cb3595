/* Writes the memory images of a user's CRIU into new files of root's. See page-images.h. */
#include "migration/criu-worker/page-images.h"

#include "migration/criu-worker/scratch.h"
#include "migration/criu/page-stream.h"
#include "migration/memory/disk-margin.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PIPE_BYTES = 1 << 20 };

static bool move_descriptor(int from, int to) {
    return dup2(from, to) == to && close(from) == 0;
}

bool open_page_stream(struct page_images *images) {
    int data[2], control[2];
    if (pipe2(data, O_CLOEXEC) != 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, control) != 0)
        return false;
    fcntl(data[0], F_SETPIPE_SZ, PIPE_BYTES); /* the default size is merely slower */
    *images = (struct page_images){.pipe = data[0], .socket = control[0], .file = -1};
    return move_descriptor(data[1], PAGE_STREAM_PIPE) && move_descriptor(control[1], PAGE_STREAM_SOCKET);
}

static void close_stream(struct page_images *images, int error) {
    close(images->pipe);
    close(images->socket);
    if (images->file >= 0) close(images->file);
    *images = (struct page_images){.pipe = -1, .socket = -1, .file = -1, .error = error};
}

/* Closes the current image, and creates the image `number` unless that is END_OF_IMAGE. */
static bool switch_image(struct page_images *images, int destination, uint32_t number) {
    char name[32];
    const int finished = images->file;
    images->file = -1;
    if (finished >= 0 && close(finished) != 0) return false;
    if (number == END_OF_IMAGE) return true;
    errno = ERANGE;
    if (number > MAX_IMAGE_FILES) return false;
    snprintf(name, sizeof name, "pages-%u.img", number);
    images->file = openat(destination, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return images->file >= 0;
}

void receive_page_images(struct page_images *images, int destination) {
    uint32_t number;
    /* Look for a request first. If the pipe is empty afterwards, all data before the request is stored. */
    const ssize_t size = recv(images->socket, &number, sizeof number, MSG_DONTWAIT | MSG_PEEK);
    if (images->file >= 0) {
        const ssize_t count =
            has_disk_margin(images->file, PIPE_BYTES)
                ? splice(images->pipe, NULL, images->file, NULL, PIPE_BYTES, SPLICE_F_NONBLOCK)
                : -1;
        if (count == 0 || (count < 0 && errno != EAGAIN)) close_stream(images, count == 0 ? 0 : errno);
        if (count > 0 || images->pipe < 0 || size < 0) return;
    }
    if (recv(images->socket, &number, sizeof number, MSG_DONTWAIT) != sizeof number) close_stream(images, 0);
    else if (!switch_image(images, destination, number) ||
             send(images->socket, &number, sizeof number, MSG_DONTWAIT | MSG_NOSIGNAL) < 0)
        close_stream(images, errno);
}
