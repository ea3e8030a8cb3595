/* The BPF programs that deliver packets between the guests of one sandbox. See local-delivery.h. */
#include "sandbox/netproxy/remote/local-delivery.h"

#include "sandbox/netproxy/remote/packets.h"
#include "sandbox/netproxy/remote/routing.h"

#include <arpa/inet.h>
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/pkt_cls.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

/* clang-format off */
#define SET(to, value)                {BPF_ALU64 | BPF_MOV | BPF_K, to, 0, 0, value}
#define COPY(to, from)                {BPF_ALU64 | BPF_MOV | BPF_X, to, from, 0, 0}
#define STACK_ADDRESS(to, offset)     COPY(to, FRAME), {BPF_ALU64 | BPF_ADD | BPF_K, to, 0, 0, offset}
#define LOAD(size, to, base, offset)  {BPF_LDX | BPF_MEM | (size), to, base, offset, 0}
#define STORE(size, base, offset, from) {BPF_STX | BPF_MEM | (size), base, from, offset, 0}
#define CALL(name)                    {BPF_JMP | BPF_CALL, 0, 0, 0, BPF_FUNC_##name}
#define RETURN                        {BPF_JMP | BPF_EXIT, 0, 0, 0, 0}
#define SKIP_IF(test, left, value, count) {BPF_JMP32 | (test) | BPF_K, left, 0, count, value}
#define SKIP_IF_SAME(left, right, count)  {BPF_JMP | BPF_JEQ | BPF_X, left, right, count, 0}
#define PASS                          SET(0, TC_ACT_UNSPEC), RETURN /* next program, or TUN device */
#define REQUIRE(left, value)          SKIP_IF(BPF_JEQ, left, value, 2), PASS
#define REQUIRE_SAME(left, right)     SKIP_IF_SAME(left, right, 2), PASS

/* Copies the start of the packet to HEADER. */
#define READ_HEADER(size)                                                                                      \
    COPY(PACKET, 1), SET(2, 0), STACK_ADDRESS(3, HEADER), SET(4, size), CALL(skb_load_bytes), REQUIRE(0, 0)

/* Requires a socket for the addresses and ports at `offset`, which have the layout of struct bpf_sock_tuple. */
#define REQUIRE_SOCKET(offset, size)                                                                           \
    COPY(1, PACKET), STACK_ADDRESS(2, HEADER + (offset)), SET(3, size), SET(4, BPF_F_CURRENT_NETNS), SET(5, 0), \
    CALL(sk_lookup_udp), {BPF_JMP | BPF_JNE | BPF_K, 0, 0, 2, 0}, PASS, COPY(1, 0), CALL(sk_release)

/* Requires an IPv4 packet without options whose destination is a loopback address or equals the source. */
#define REQUIRE_LOCAL_IPV4(protocol)                                                                         \
    LOAD(BPF_B, 1, FRAME, HEADER), REQUIRE(1, 0x45),                                                         \
    LOAD(BPF_B, 1, FRAME, HEADER + 9), REQUIRE(1, protocol),                                                 \
    LOAD(BPF_B, 1, FRAME, HEADER + 16), SKIP_IF(BPF_JEQ, 1, 127, 5),                                         \
    LOAD(BPF_W, 1, FRAME, HEADER + 12), LOAD(BPF_W, 2, FRAME, HEADER + 16), REQUIRE_SAME(1, 2)

/* Requires that the namespace has no TCP socket, in any state, for the packet's IPv4 addresses and ports. */
#define REQUIRE_NO_TCP_SOCKET(namespace)                                                                     \
    COPY(1, PACKET), STACK_ADDRESS(2, HEADER + 12), SET(3, 12), SET(4, namespace), SET(5, 0),                \
    CALL(skc_lookup_tcp), {BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 4, 0}, COPY(1, 0), CALL(sk_release), PASS

#define SWAP(size, left, right)                                                                              \
    LOAD(size, 1, FRAME, HEADER + (left)), LOAD(size, 2, FRAME, HEADER + (right)),                           \
    STORE(size, FRAME, HEADER + (left), 2), STORE(size, FRAME, HEADER + (right), 1)

#define DELIVER_ON(device)            SET(1, device), SET(2, BPF_F_INGRESS), CALL(redirect), RETURN
/* clang-format on */

enum { PACKET = BPF_REG_6, IS_LOOPBACK = BPF_REG_7, FRAME = BPF_REG_10 };
enum { HEADER = -48 /* offset in the stack frame */, LOOPBACK = 1 };

static bool attach(int device, uint16_t protocol, const struct bpf_insn *program, size_t size) {
    union bpf_attr request = {.prog_type = BPF_PROG_TYPE_SCHED_CLS,
                              .insn_cnt = (uint32_t)(size / sizeof *program),
                              .insns = (uintptr_t)program,
                              .license = (uintptr_t)""};
    int fd = (int)syscall(SYS_bpf, BPF_PROG_LOAD, &request, sizeof request);
    if (fd < 0) return false;
    bool ok = add_egress_filter(device, protocol, fd);
    close(fd);
    return ok;
}

/* A destination counts as local if it is a loopback address or equals the source address. */
bool attach_local_udp_filter(int device, uint32_t local_mark) {
    /* clang-format off */
    const struct bpf_insn ipv4[] = {
        READ_HEADER(24),
        REQUIRE_LOCAL_IPV4(IPPROTO_UDP),
        REQUIRE_SOCKET(12, 12),
        DELIVER_ON(device),
    };
    const struct bpf_insn ipv6[] = {
        READ_HEADER(44),
        LOAD(BPF_B, 1, FRAME, HEADER + 6), REQUIRE(1, IPPROTO_UDP),
        /* ::1 is the only address in use that starts with 32 zero bits. */
        LOAD(BPF_W, 1, FRAME, HEADER + 8), LOAD(BPF_W, 2, FRAME, HEADER + 24),
        SET(IS_LOOPBACK, 1), SKIP_IF(BPF_JEQ, 1, 0, 12), SKIP_IF(BPF_JEQ, 2, 0, 11), SET(IS_LOOPBACK, 0),
        LOAD(BPF_DW, 1, FRAME, HEADER + 8), LOAD(BPF_DW, 2, FRAME, HEADER + 24), REQUIRE_SAME(1, 2),
        LOAD(BPF_DW, 1, FRAME, HEADER + 16), LOAD(BPF_DW, 2, FRAME, HEADER + 32), REQUIRE_SAME(1, 2),
        REQUIRE_SOCKET(8, 36),
        SKIP_IF(BPF_JEQ, IS_LOOPBACK, 1, 4), DELIVER_ON(device),
        /*
         * The kernel accepts ::1 only from the loopback device, which needs an Ethernet header. Adding the
         * header fails for a packet of more than about 16 KB, which then goes to the TUN device.
         */
        COPY(1, PACKET), SET(2, ETH_HLEN), SET(3, 0), CALL(skb_change_head), REQUIRE(0, 0),
        SET(1, htons(ETH_P_IPV6)), STORE(BPF_H, FRAME, HEADER, 1),
        COPY(1, PACKET), SET(2, 2 * ETH_ALEN), STACK_ADDRESS(3, HEADER), SET(4, 2), SET(5, 0),
        CALL(skb_store_bytes),
        SET(1, (int)local_mark), STORE(BPF_W, PACKET, offsetof(struct __sk_buff, mark), 1),
        DELIVER_ON(LOOPBACK),
    };
    /* clang-format on */
    return attach(device, ETH_P_IP, ipv4, sizeof ipv4) && attach(device, ETH_P_IPV6, ipv6, sizeof ipv6);
}

bool attach_local_tcp_filter(int device, int32_t peer_namespace) {
    /* clang-format off */
    const struct bpf_insn ipv4[] = {
        READ_HEADER(40),
        REQUIRE_LOCAL_IPV4(IPPROTO_TCP),
        LOAD(BPF_B, 1, FRAME, HEADER + 33), {BPF_ALU64 | BPF_AND | BPF_K, 1, 0, 0, FLAG_SYN}, REQUIRE(1, 0),
        REQUIRE_NO_TCP_SOCKET(peer_namespace),
        SWAP(BPF_W, 12, 16), SWAP(BPF_H, 20, 22),
        REQUIRE_NO_TCP_SOCKET(peer_namespace),
        DELIVER_ON(device),
    };
    /* clang-format on */
    return attach(device, ETH_P_IP, ipv4, sizeof ipv4);
}
