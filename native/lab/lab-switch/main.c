/*
 * krg-lab-switch: an Ethernet switch that delays every frame, for `krglab start --latency`. Many kernels lack
 * netem, so the switch runs in user space. It replaces the bridge in the lab's hub.
 *
 *   krg-lab-switch NODES MICROSECONDS
 *
 * The last byte of a MAC address is the node's ID. The port of that node is the interface nID, which each
 * boot of the node creates again.
 */
#include "base/system/clock.h"
#include "base/system/errors.h"

#include <arpa/inet.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>

enum {
    MAX_QUEUED_BYTES = 64 << 20, /* as in a real switch, a full queue leads to packet loss */
    MAX_FRAMES_PER_READ = 64,
    REAL_TIME_PRIORITY = 10, /* above the agents */
};

struct delayed_frame {
    struct delayed_frame *next;
    long long due_us;
    int source_port;
    size_t size;
    unsigned char bytes[]; /* a virtio_net_hdr, which carries the offloads, and the Ethernet frame */
};

static struct delayed_frame *queue_head, **queue_tail = &queue_head;
static size_t queued_bytes;

static int open_packet_socket(void) {
    int on = 1, buffer_bytes = MAX_QUEUED_BYTES;
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK, htons(ETH_P_ALL));
    if (fd < 0 || setsockopt(fd, SOL_PACKET, PACKET_VNET_HDR, &on, sizeof on) != 0 ||
        setsockopt(fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, &on, sizeof on) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &buffer_bytes, sizeof buffer_bytes) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &buffer_bytes, sizeof buffer_bytes) != 0)
        die(EXIT_REFUSED, "cannot open a packet socket: %m");
    return fd;
}

/* Queues or drops the next frame. Returns false if no frame is waiting. */
static bool receive_frame(int fd, long delay_us) {
    static unsigned char buffer[1 << 17];
    struct sockaddr_ll from;
    ssize_t received = recvfrom(fd, buffer, sizeof buffer, 0, (void *)&from, &(socklen_t){sizeof from});
    if (received <= 0) return false;
    size_t size = (size_t)received;
    struct delayed_frame *frame = queued_bytes < MAX_QUEUED_BYTES ? malloc(sizeof *frame + size) : NULL;
    if (frame == NULL) return true;
    *frame = (struct delayed_frame){NULL, now_us() + delay_us, from.sll_ifindex, size};
    memcpy(frame->bytes, buffer, size);
    *queue_tail = frame;
    queue_tail = &frame->next;
    queued_bytes += size;
    return true;
}

static void forward_frame(int fd, const struct delayed_frame *frame, int nodes) {
    const struct ethhdr *header = (const void *)(frame->bytes + sizeof(struct virtio_net_hdr));
    bool is_multicast = (header->h_dest[0] & 1) != 0;
    for (int id = 1; id <= nodes; id++) {
        if (!is_multicast && header->h_dest[ETH_ALEN - 1] != id) continue;
        struct ifreq port = {0};
        snprintf(port.ifr_name, sizeof port.ifr_name, "n%d", id);
        if (ioctl(fd, SIOCGIFINDEX, &port) != 0 || port.ifr_ifindex == frame->source_port) continue;
        struct sockaddr_ll to = {
            .sll_family = AF_PACKET, .sll_protocol = header->h_proto, .sll_ifindex = port.ifr_ifindex};
        sendto(fd, frame->bytes, frame->size, 0, (void *)&to, sizeof to);
    }
}

/* Forwards the frames that are due. Returns the microseconds until the next frame is due, or -1 if none
 * waits. */
static long long forward_due_frames(int fd, int nodes) {
    while (queue_head != NULL) {
        struct delayed_frame *frame = queue_head;
        long long remaining_us = frame->due_us - now_us();
        if (remaining_us > 0) return remaining_us;
        forward_frame(fd, frame, nodes);
        queue_head = frame->next;
        queued_bytes -= frame->size;
        free(frame);
    }
    queue_tail = &queue_head;
    return -1;
}

int main(int argc, char **argv) {
    program_name = "krg-lab-switch";
    if (argc != 3) die(EXIT_USAGE, "usage: krg-lab-switch NODES MICROSECONDS");
    int nodes = atoi(argv[1]), fd = open_packet_socket();
    long delay_us = atol(argv[2]);
    /* A real switch does not wait for a busy node's CPU. If either call fails, the delay is only less exact.
     */
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){REAL_TIME_PRIORITY});
    prctl(PR_SET_TIMERSLACK, 1);

    for (;;) {
        long long wait_us = forward_due_frames(fd, nodes);
        struct timespec timeout = {wait_us / 1000000, wait_us % 1000000 * 1000};
        if (ppoll(&(struct pollfd){fd, POLLIN, 0}, 1, wait_us < 0 ? NULL : &timeout, NULL) <= 0) continue;
        for (int count = 0; count < MAX_FRAMES_PER_READ && receive_frame(fd, delay_us); count++) continue;
    }
}
