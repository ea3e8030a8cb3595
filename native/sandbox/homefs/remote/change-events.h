/*
 * inotify events for the changes that processes on other nodes make, in `krg-homefs remote`. The home reports
 * each change behind its invalidations. This module matches the reports against the guests' watches
 * (watch-scanner.h), and replays the changes that a guest watches (dry-runs.h).
 */
#pragma once
#include <linux/fuse.h>

/* Queues a NOTIFY_CHANGE message, unless the message is malformed. Never waits for a replay. */
void queue_change(const struct fuse_out_header *message);

/* The thread that replays the queued changes. */
void *replay_changes(void *unused);
