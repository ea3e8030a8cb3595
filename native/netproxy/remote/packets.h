/* The packets of programs, and those that answer them by hand: the first ones of a connection, datagrams, and
 * errors. */
#pragma once
#include "netproxy/protocol.h"

#include <stddef.h>

/* How struct virtio_net_hdr begins a packet of the TUN; all 0: nothing is left to the card. */
enum { TUN_HEADER_BYTES = 10, MAX_PACKET_BYTES = 65535 + TUN_HEADER_BYTES };

enum { FLAG_FIN = 1, FLAG_SYN = 2, FLAG_RST = 4, FLAG_ACK = 16 };

struct packet {
    struct endpoints endpoints; /* local: who sends it */
    uint8_t protocol;
    uint8_t flags;     /* of TCP */
    uint32_t sequence; /* of TCP */
    uint16_t mss;      /* the most that it takes; 0: it does not say */
    int window_scale;  /* -1: none */
    bool has_sack;
    const unsigned char *data; /* of a datagram */
    size_t size;
    const unsigned char *raw; /* from the IP header on */
    size_t raw_size;
};

/* False: it is neither TCP nor UDP, or in pieces. */
bool parse_packet(const unsigned char *bytes, size_t size, struct packet *packet);

/* Whether it asks whether somebody is there (ping). `data` begins with the header of ICMP, and the local port
 * is the number by which the kernel knows who asks. */
bool parse_echo(const unsigned char *bytes, size_t size, struct packet *packet);

/* Whether it is from or to ::1, which the kernel takes from no device but its own loopback. */
bool is_ipv6_loopback_packet(const unsigned char *bytes, size_t size);

/* What a card would do: the kernel leaves the sum of TCP and UDP to it. */
void fill_checksum(unsigned char *bytes, size_t size);

/* Each writes an answer to `packet` (from its remote end to its local one), TUN header included, and returns
 * its length. */
size_t make_syn_ack(unsigned char *to, const struct packet *packet, uint32_t sequence);
size_t make_reset(unsigned char *to, const struct packet *packet);

/* `error` is that of connect(2) or sendto(2); `packet` may be one that is only like it. */
size_t make_unreachable(unsigned char *to, const struct packet *packet, int error);

/* A datagram from the remote end. */
size_t make_datagram(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size);

/* What the remote end answers to it; `data` as parse_echo() has it. */
size_t make_echo(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size);

/* What the kernel's sockets on both sides offer each other. */
enum { MSS_BYTES = 60000, WINDOW_SCALE = 7 };
