/*
 * Orders network traffic after file changes, in the home endpoint of krg-netproxy. A message for the remote
 * endpoint waits until the sandbox's cache reflects the file changes that preceded the message.
 */
#pragma once

/*
 * Connects to the barrier socket of the sandbox's file server. Call as root. Messages are not held back if
 * the server has exited, because the sandbox then has no files.
 */
void connect_file_barrier(const char *address);

/* Starts to hold back the link's messages, if connect_file_barrier() has connected. */
void watch_file_barrier(int epoll_fd);
