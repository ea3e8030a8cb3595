/* The monotonic clock, in microseconds and milliseconds. */
#pragma once
#include <time.h>

static inline long long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

static inline long long now_ms(void) {
    return now_us() / 1000;
}
