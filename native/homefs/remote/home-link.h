/* The way home: connects, asks again what was not answered, and tries again when it breaks. */
#pragma once
#include <stdbool.h>

/* `host`: numeric. False with failure(). Before the keeper. */
bool init_home_link(const char *host, long port, const unsigned char *token);

/* In each worker, in a thread of its own; `again`: one was killed before. */
void start_home_link(bool is_restart);
