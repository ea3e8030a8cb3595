/*
 * `krg-pages serve`, which the agent (krgd) starts on the source node of a migration. It consists of two
 * processes. The broker (serve-broker.c) runs as root, reads the agent's frames, and opens the memory and the
 * image files. The sender (serve.c) is confined, talks to the target node, and reports to the agent. Orders
 * go from the broker to the sender. The sender's only request is one byte, which asks for ORDER_SOCKET.
 */
#pragma once
#include "transport/connections/transport.h"

enum order_kind {
    ORDER_AGENT,  /* with a new connection to the agent */
    ORDER_SOCKET, /* with a socket that is connecting to the target, unless `number` is an errno value */
    ORDER_BEGIN_IMAGES, /* forget all images */
    /* Image `number` has the name `text` and `size` bytes. With the file, unless the sender has that file. */
    ORDER_IMAGE,
    ORDER_END_IMAGES,   /* all images are final */
    ORDER_PAGEMAP,      /* with /proc/PID/pagemap of the process that has the PID `number` in the images */
    ORDER_MEMORY,       /* with /proc/PID/mem of that process */
    ORDER_SAVED_MEMORY, /* with the memory file of that process, instead of both /proc files */
    ORDER_OPENED,       /* the memory of all processes is open */
    ORDER_FAIL,         /* report the error `text` and exit */
};

struct order {
    enum order_kind kind;
    uint32_t number;
    uint64_t size;
    bool has_file; /* a descriptor is attached */
    char text[256];
};

/* Runs until the agent sends FRAME_SHUTDOWN, a fatal error occurs, or a wait for the agent times out. */
_Noreturn void serve_run(void);

/* Runs the sender in a new child of the broker. `orders` and `agent` are connected sockets. */
_Noreturn void run_sender(const Transport *settings, int orders, int agent);
