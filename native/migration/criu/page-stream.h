/*
 * The protocol by which a user's dumping CRIU passes its memory images, pages-N.img, to krg-criu-worker. The
 * images can be as large as the node's memory, so they must not pass through the scratch directory, a tmpfs.
 *
 * CRIU writes one image at a time into a pipe. On the socket, CRIU sends N as a uint32_t before an image, and
 * END_OF_IMAGE afterwards. The worker repeats the number when it has stored all earlier data.
 */
#pragma once

enum { PAGE_STREAM_PIPE = 3001, PAGE_STREAM_SOCKET = 3002 }; /* CRIU's descriptors */
enum { END_OF_IMAGE = 0 };
