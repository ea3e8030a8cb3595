/*
 * Packet handling for krg-netproxy's remote endpoint. Parses the IP packets that guests (migrated processes)
 * send into the TUN device, and builds the replies that no kernel socket produces: SYN-ACK, RST, UDP
 * datagrams and ICMP messages.
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

#include <stddef.h>

/* Each TUN packet starts with a struct virtio_net_hdr. An all-zero header requests no offloading. */
enum { TUN_HEADER_BYTES = 10, MAX_PACKET_BYTES = 65535 + TUN_HEADER_BYTES };

/* Collects the fragments of one IPv6 packet. */
struct reassembly {
    unsigned char bytes[MAX_PACKET_BYTES + 40]; /* starts with an empty TUN header */
    size_t size;                                /* from the IP header on */
    uint32_t id;
};

/*
 * Adds an IPv6 fragment, and returns true if the fragment completes the packet. Ignores other packets. The
 * local kernel sends the fragments in order. Only the largest IPv6 datagrams exceed the MTU of a TUN device.
 */
bool add_fragment(struct reassembly *reassembly, const unsigned char *bytes, size_t size);

enum { FLAG_FIN = 1, FLAG_SYN = 2, FLAG_RST = 4, FLAG_ACK = 16 };

struct packet {
    struct endpoints endpoints; /* `local` is the sender */
    uint8_t protocol;
    uint8_t flags;     /* TCP only */
    uint32_t sequence; /* TCP only */
    uint32_t ack;      /* TCP only */
    uint16_t window;   /* TCP only */
    uint16_t mss;      /* MSS option; 0: absent */
    int window_scale;  /* -1: option absent */
    bool has_sack;
    const unsigned char *data; /* UDP payload, or ICMP message */
    size_t size;
    const unsigned char *raw; /* the packet, from the IP header on */
    size_t raw_size;
};

/* Parses an IP packet. Returns false if the packet is neither TCP nor UDP, or is a fragment. */
bool parse_packet(const unsigned char *bytes, size_t size, struct packet *packet);

/*
 * Parses an ICMP echo request (ping), and returns false for any other packet. `data` starts at the ICMP
 * header. The local port is set to the echo identifier, by which the kernel finds the sender's socket.
 */
bool parse_echo(const unsigned char *bytes, size_t size, struct packet *packet);

/*
 * Returns true if the packet is from or to ::1. The kernel accepts such packets only from its loopback
 * device.
 */
bool is_ipv6_loopback_packet(const unsigned char *bytes, size_t size);

/*
 * Computes the TCP or UDP checksum, which the kernel leaves to the device because checksum offloading is
 * enabled.
 */
void fill_checksum(unsigned char *bytes, size_t size);

/*
 * Builds the SYN-ACK for the SYN `packet`, with the initial sequence number `sequence`.
 *
 * Every make_ function writes a packet from the remote address to the local address into `to`, including the
 * TUN header, and returns the total length.
 */
size_t make_syn_ack(unsigned char *to, const struct packet *packet, uint32_t sequence);
/*
 * Builds a copy of the SYN or SYN-ACK `packet` without data, and with only the options in struct packet.
 * Unlike the other packets, the copy goes from the local address to the remote address.
 */
size_t make_plain_handshake(unsigned char *to, const struct packet *packet);
/* Builds a segment without data that has the ACK flag and `flags`. `window` is already scaled down. */
size_t make_ack(unsigned char *to, const struct endpoints *endpoints, uint32_t sequence, uint32_t ack,
                uint16_t window, uint8_t flags);
/* Builds the RST that refuses the SYN `packet`. */
size_t make_reset(unsigned char *to, const struct packet *packet);

/*
 * Builds an ICMP "destination unreachable" message that quotes `packet`. `error` is the errno of connect(2)
 * or sendto(2). `packet` may be a reconstruction of the original packet.
 */
size_t make_unreachable(unsigned char *to, const struct packet *packet, int error);

/* Builds a UDP datagram from the remote address. */
size_t make_datagram(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size);

/*
 * Builds an ICMP echo message from the remote address. `data` starts at the ICMP header, and the local port
 * becomes the echo identifier.
 */
size_t make_echo(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size);

/* TCP options that the guest's socket is offered in the SYN-ACK. */
enum { MSS_BYTES = 60000, WINDOW_SCALE = 7 };
