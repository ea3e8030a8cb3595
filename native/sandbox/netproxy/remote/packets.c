/*
 * Packet handling for krg-netproxy's remote endpoint. Parses the IP packets that guests (migrated processes)
 * send into the TUN device, and builds the replies that no kernel socket produces: SYN-ACK, RST, UDP
 * datagrams and ICMP messages. Formats: RFC 791, 8200, 9293, 768, 792, 4443.
 */
#include "sandbox/netproxy/remote/packets.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>

enum {
    IPV4_HEADER_BYTES = 20,
    IPV6_HEADER_BYTES = 40,
    TCP_HEADER_BYTES = 20,
    UDP_HEADER_BYTES = 8,
    ICMP_HEADER_BYTES = 8
};
enum { ECHO_REQUEST_V4 = 8, ECHO_REQUEST_V6 = 128 }; /* ICMP types */
enum { OPTION_END, OPTION_NOP, OPTION_MSS, OPTION_SCALE, OPTION_SACK };

static uint16_t get16(const unsigned char *at) {
    return (uint16_t)(at[0] << 8 | at[1]);
}

static uint32_t get32(const unsigned char *at) {
    return (uint32_t)get16(at) << 16 | get16(at + 2);
}

static void put16(unsigned char *at, unsigned value) {
    at[0] = (unsigned char)(value >> 8);
    at[1] = (unsigned char)value;
}

static void put32(unsigned char *at, uint32_t value) {
    put16(at, value >> 16);
    put16(at + 2, value & 0xffff);
}

static void parse_options(const unsigned char *at, const unsigned char *limit, struct packet *packet) {
    while (at < limit && *at != OPTION_END) {
        if (*at == OPTION_NOP) {
            at++;
            continue;
        }
        if (limit - at < 2 || at[1] < 2 || at[1] > limit - at) return;
        if (*at == OPTION_MSS && at[1] == 4) packet->mss = get16(at + 2);
        if (*at == OPTION_SCALE && at[1] == 3) packet->window_scale = at[2] > 14 ? 14 : at[2];
        if (*at == OPTION_SACK) packet->has_sack = true;
        at += at[1];
    }
}

static size_t parse_ipv4(const unsigned char *bytes, size_t size, struct packet *packet) {
    size_t header = (size_t)(bytes[0] & 15) * 4;
    if (size < header || header < IPV4_HEADER_BYTES || (get16(bytes + 6) & 0x3fff) != 0) return 0;
    packet->protocol = bytes[9];
    packet->endpoints = (struct endpoints){.local.family = 4, .remote.family = 4};
    memcpy(packet->endpoints.local.bytes, bytes + 12, 4);
    memcpy(packet->endpoints.remote.bytes, bytes + 16, 4);
    return header;
}

static size_t parse_ipv6(const unsigned char *bytes, size_t size, struct packet *packet) {
    if (size < IPV6_HEADER_BYTES) return 0;
    packet->protocol = bytes[6];
    packet->endpoints = (struct endpoints){.local.family = 6, .remote.family = 6};
    memcpy(packet->endpoints.local.bytes, bytes + 8, 16);
    memcpy(packet->endpoints.remote.bytes, bytes + 24, 16);
    return IPV6_HEADER_BYTES;
}

bool add_fragment(struct reassembly *reassembly, const unsigned char *bytes, size_t size) {
    enum { HEADERS_BYTES = IPV6_HEADER_BYTES + 8 };
    if (size < HEADERS_BYTES || bytes[0] >> 4 != 6 || bytes[6] != IPPROTO_FRAGMENT) return false;
    const unsigned char *fragment = bytes + IPV6_HEADER_BYTES;
    unsigned char *packet = reassembly->bytes + TUN_HEADER_BYTES;
    size_t offset = get16(fragment + 2) & ~7U, data_size = size - HEADERS_BYTES;
    if (offset == 0) {
        memcpy(packet, bytes, IPV6_HEADER_BYTES);
        packet[6] = fragment[0];
        reassembly->id = get32(fragment + 4);
        reassembly->size = IPV6_HEADER_BYTES;
    }
    if (get32(fragment + 4) != reassembly->id || IPV6_HEADER_BYTES + offset != reassembly->size ||
        offset + data_size > UINT16_MAX)
        return false;
    memcpy(packet + reassembly->size, bytes + HEADERS_BYTES, data_size);
    reassembly->size += data_size;
    put16(packet + 4, (unsigned)(offset + data_size));
    return (fragment[3] & 1) == 0; /* "more fragments" */
}

bool parse_packet(const unsigned char *bytes, size_t size, struct packet *packet) {
    *packet = (struct packet){.window_scale = -1, .raw = bytes, .raw_size = size};
    if (size < IPV4_HEADER_BYTES) return false;
    size_t header = bytes[0] >> 4 == 4 ? parse_ipv4(bytes, size, packet) : parse_ipv6(bytes, size, packet);
    const unsigned char *transport = bytes + header;
    bool is_tcp = packet->protocol == IPPROTO_TCP;
    if (header == 0 || (!is_tcp && packet->protocol != IPPROTO_UDP)) return false;
    if (size - header < (is_tcp ? TCP_HEADER_BYTES : UDP_HEADER_BYTES)) return false;
    memcpy(&packet->endpoints.local.port, transport, 2);
    memcpy(&packet->endpoints.remote.port, transport + 2, 2);
    packet->data = transport + UDP_HEADER_BYTES;
    packet->size = size - header - UDP_HEADER_BYTES;
    if (!is_tcp) return true;
    size_t options = (size_t)(transport[12] >> 4) * 4;
    packet->sequence = get32(transport + 4);
    packet->ack = get32(transport + 8);
    packet->flags = transport[13];
    packet->window = get16(transport + 14);
    if ((packet->flags & FLAG_SYN) != 0 && options > TCP_HEADER_BYTES && options <= size - header)
        parse_options(transport + TCP_HEADER_BYTES, transport + options, packet);
    return true;
}

bool parse_echo(const unsigned char *bytes, size_t size, struct packet *packet) {
    *packet = (struct packet){.raw = bytes, .raw_size = size};
    if (size < IPV4_HEADER_BYTES) return false;
    bool is_ipv4 = bytes[0] >> 4 == 4;
    size_t header = is_ipv4 ? parse_ipv4(bytes, size, packet) : parse_ipv6(bytes, size, packet);
    if (header == 0 || size - header < ICMP_HEADER_BYTES ||
        packet->protocol != (is_ipv4 ? IPPROTO_ICMP : IPPROTO_ICMPV6) ||
        bytes[header] != (is_ipv4 ? ECHO_REQUEST_V4 : ECHO_REQUEST_V6))
        return false;
    packet->data = bytes + header;
    packet->size = size - header;
    memcpy(&packet->endpoints.local.port, packet->data + 4, 2);
    return true;
}

static uint32_t checksum_add(const unsigned char *bytes, size_t size, uint32_t sum) {
    for (; size > 1; size -= 2, bytes += 2) sum += get16(bytes);
    return size > 0 ? sum + (uint32_t)(bytes[0] << 8) : sum;
}

static unsigned checksum_fold(uint32_t sum) {
    while (sum >> 16 != 0) sum = (sum & 0xffff) + (sum >> 16);
    return ~sum & 0xffff;
}

/*
 * Writes the TUN and IP headers of a packet from the remote address to the local address, with `size` bytes
 * of IP payload. Returns the position of the payload.
 */
static unsigned char *write_ip_header(unsigned char *to, const struct endpoints *endpoints, int protocol,
                                      size_t size) {
    memset(to, 0, TUN_HEADER_BYTES + IPV6_HEADER_BYTES);
    to += TUN_HEADER_BYTES;
    if (endpoints->local.family == 4) {
        to[0] = 0x45;
        put16(to + 2, (unsigned)(IPV4_HEADER_BYTES + size));
        to[8] = 64;
        to[9] = (unsigned char)protocol;
        memcpy(to + 12, endpoints->remote.bytes, 4);
        memcpy(to + 16, endpoints->local.bytes, 4);
        put16(to + 10, checksum_fold(checksum_add(to, IPV4_HEADER_BYTES, 0)));
        return to + IPV4_HEADER_BYTES;
    }
    to[0] = 0x60;
    put16(to + 4, (unsigned)size);
    to[6] = (unsigned char)protocol;
    to[7] = 64;
    memcpy(to + 8, endpoints->remote.bytes, 16);
    memcpy(to + 24, endpoints->local.bytes, 16);
    return to + IPV6_HEADER_BYTES;
}

/*
 * Returns the checksum of the `size` bytes at `transport`, including the pseudo-header. The IP addresses must
 * directly precede `transport`.
 */
static unsigned transport_checksum(const unsigned char *transport, const struct endpoints *endpoints,
                                   int protocol, size_t size) {
    size_t addresses = endpoints->local.family == 4 ? 8 : 32;
    return checksum_fold(
        checksum_add(transport, size,
                     checksum_add(transport - addresses, addresses, (uint32_t)protocol + (uint32_t)size)));
}

/* Returns the checksum of an ICMP message. Only ICMPv6 includes the pseudo-header. */
static unsigned icmp_checksum(const unsigned char *transport, const struct endpoints *endpoints,
                              size_t size) {
    return endpoints->local.family == 4 ? checksum_fold(checksum_add(transport, size, 0))
                                        : transport_checksum(transport, endpoints, IPPROTO_ICMPV6, size);
}

bool is_ipv6_loopback_packet(const unsigned char *bytes, size_t size) {
    static const struct in6_addr LOOPBACK = IN6ADDR_LOOPBACK_INIT;
    return size >= IPV6_HEADER_BYTES && bytes[0] >> 4 == 6 &&
           (memcmp(bytes + 8, &LOOPBACK, 16) == 0 || memcmp(bytes + 24, &LOOPBACK, 16) == 0);
}

void fill_checksum(unsigned char *bytes, size_t size) {
    struct packet packet;
    if (!parse_packet(bytes, size, &packet)) return;
    size_t header = packet.endpoints.local.family == 4 ? (size_t)(bytes[0] & 15) * 4 : IPV6_HEADER_BYTES;
    unsigned char *transport = bytes + header, *sum = transport + (packet.protocol == IPPROTO_TCP ? 16 : 6);
    const struct endpoints reversed = {packet.endpoints.remote, packet.endpoints.local};
    put16(sum, 0);
    put16(sum, transport_checksum(transport, &reversed, packet.protocol, size - header));
}

static size_t packet_length(const unsigned char *to, const unsigned char *transport, size_t size) {
    return (size_t)(transport - to) + size;
}

/* Writes the options of a SYN or SYN-ACK, and returns their size. */
static size_t write_options(unsigned char *to, const struct packet *segment) {
    size_t size = 0;
    if (segment->mss != 0) {
        memcpy(to, (const unsigned char[]){OPTION_MSS, 4}, 2);
        put16(to + 2, segment->mss);
        size += 4;
    }
    if (segment->has_sack) {
        memcpy(to + size, (const unsigned char[]){OPTION_NOP, OPTION_NOP, OPTION_SACK, 2}, 4);
        size += 4;
    }
    if (segment->window_scale >= 0) {
        memcpy(to + size, (const unsigned char[]){OPTION_NOP, OPTION_SCALE, 3}, 3);
        to[size + 3] = (unsigned char)segment->window_scale;
        size += 4;
    }
    return size;
}

/* Builds a TCP segment without data, from the remote address to the local address of `segment`. */
static size_t make_segment(unsigned char *to, const struct packet *segment) {
    unsigned char options[12];
    size_t options_size = (segment->flags & FLAG_SYN) != 0 ? write_options(options, segment) : 0;
    size_t size = TCP_HEADER_BYTES + options_size;
    unsigned char *transport = write_ip_header(to, &segment->endpoints, IPPROTO_TCP, size);
    memset(transport, 0, TCP_HEADER_BYTES);
    memcpy(transport, &segment->endpoints.remote.port, 2);
    memcpy(transport + 2, &segment->endpoints.local.port, 2);
    put32(transport + 4, segment->sequence);
    put32(transport + 8, segment->ack);
    transport[12] = (unsigned char)(size / 4 << 4);
    transport[13] = segment->flags;
    put16(transport + 14, segment->window);
    memcpy(transport + TCP_HEADER_BYTES, options, options_size);
    put16(transport + 16, transport_checksum(transport, &segment->endpoints, IPPROTO_TCP, size));
    return packet_length(to, transport, size);
}

size_t make_syn_ack(unsigned char *to, const struct packet *packet, uint32_t sequence) {
    return make_segment(to, &(struct packet){.endpoints = packet->endpoints,
                                             .flags = FLAG_SYN | FLAG_ACK,
                                             .sequence = sequence,
                                             .ack = packet->sequence + 1,
                                             .window = UINT16_MAX,
                                             .mss = MSS_BYTES,
                                             .window_scale = packet->window_scale < 0 ? -1 : WINDOW_SCALE,
                                             .has_sack = packet->has_sack});
}

size_t make_plain_handshake(unsigned char *to, const struct packet *packet) {
    struct packet copy = *packet;
    copy.endpoints = (struct endpoints){packet->endpoints.remote, packet->endpoints.local};
    copy.flags &= FLAG_SYN | FLAG_ACK;
    return make_segment(to, &copy);
}

size_t make_ack(unsigned char *to, const struct endpoints *endpoints, uint32_t sequence, uint32_t ack,
                uint16_t window, uint8_t flags) {
    return make_segment(to, &(struct packet){.endpoints = *endpoints,
                                             .flags = FLAG_ACK | flags,
                                             .sequence = sequence,
                                             .ack = ack,
                                             .window = window});
}

size_t make_reset(unsigned char *to, const struct packet *packet) {
    return make_ack(to, &packet->endpoints, 0, packet->sequence + 1, UINT16_MAX, FLAG_RST);
}

/* Chooses the ICMP or ICMPv6 "destination unreachable" type and code for an errno from the home node. */
static void icmp_code_for_errno(int error, bool is_ipv4, unsigned char *type, unsigned char *code) {
    *type = is_ipv4 ? 3 : 1;
    switch (error) {
    case ECONNREFUSED: *code = is_ipv4 ? 3 : 4; break;
    case ENETUNREACH: *code = 0; break;
    case EACCES:
    case EPERM: *code = is_ipv4 ? 13 : 1; break;
    default: *code = is_ipv4 ? 1 : 3; break;
    }
}

size_t make_unreachable(unsigned char *to, const struct packet *packet, int error) {
    bool is_ipv4 = packet->endpoints.local.family == 4;
    int protocol = is_ipv4 ? IPPROTO_ICMP : IPPROTO_ICMPV6;
    size_t quoted = packet->raw_size < 128 ? packet->raw_size : 128;
    unsigned char *transport = write_ip_header(to, &packet->endpoints, protocol, ICMP_HEADER_BYTES + quoted);
    memset(transport, 0, ICMP_HEADER_BYTES);
    icmp_code_for_errno(error, is_ipv4, &transport[0], &transport[1]);
    memcpy(transport + ICMP_HEADER_BYTES, packet->raw, quoted);
    put16(transport + 2, icmp_checksum(transport, &packet->endpoints, ICMP_HEADER_BYTES + quoted));
    return packet_length(to, transport, ICMP_HEADER_BYTES + quoted);
}

size_t make_echo(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size) {
    unsigned char *transport =
        write_ip_header(to, endpoints, endpoints->local.family == 4 ? IPPROTO_ICMP : IPPROTO_ICMPV6, size);
    memcpy(transport, data, size);
    memcpy(transport + 4, &endpoints->local.port, 2);
    put16(transport + 2, 0);
    put16(transport + 2, icmp_checksum(transport, endpoints, size));
    return packet_length(to, transport, size);
}

size_t make_datagram(unsigned char *to, const struct endpoints *endpoints, const void *data, size_t size) {
    unsigned char *transport = write_ip_header(to, endpoints, IPPROTO_UDP, UDP_HEADER_BYTES + size);
    memcpy(transport, &endpoints->remote.port, 2);
    memcpy(transport + 2, &endpoints->local.port, 2);
    put16(transport + 4, (unsigned)(UDP_HEADER_BYTES + size));
    put16(transport + 6, 0);
    if (size > 0) memcpy(transport + UDP_HEADER_BYTES, data, size);
    unsigned sum = transport_checksum(transport, endpoints, IPPROTO_UDP, UDP_HEADER_BYTES + size);
    put16(transport + 6, sum == 0 ? 0xffff : sum);
    return packet_length(to, transport, UDP_HEADER_BYTES + size);
}
