/* The BPF program that delivers datagrams between the guests of one sandbox. See local-udp.h. */
#include "netproxy/remote/local-udp.h"

#include "netproxy/remote/routing.h"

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
#define PASS                          SET(0, TC_ACT_OK), RETURN /* to the TUN device */
#define REQUIRE(left, value)          SKIP_IF(BPF_JEQ, left, value, 2), PASS
#define REQUIRE_SAME(left, right)     SKIP_IF_SAME(left, right, 2), PASS

/* Copies the start of the packet to HEADER. */
#define READ_HEADER(size)                                                                                      \
    COPY(PACKET, 1), SET(2, 0), STACK_ADDRESS(3, HEADER), SET(4, size), CALL(skb_load_bytes), REQUIRE(0, 0)

/* Requires a socket for the addresses and ports at `offset`, which have the layout of struct bpf_sock_tuple. */
#define REQUIRE_SOCKET(offset, size)                                                                           \
    COPY(1, PACKET), STACK_ADDRESS(2, HEADER + (offset)), SET(3, size), SET(4, BPF_F_CURRENT_NETNS), SET(5, 0), \
    CALL(sk_lookup_udp), {BPF_JMP | BPF_JNE | BPF_K, 0, 0, 2, 0}, PASS, COPY(1, 0), CALL(sk_release)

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
        LOAD(BPF_B, 1, FRAME, HEADER), REQUIRE(1, 0x45), /* no options */
        LOAD(BPF_B, 1, FRAME, HEADER + 9), REQUIRE(1, IPPROTO_UDP),
        LOAD(BPF_B, 1, FRAME, HEADER + 16), SKIP_IF(BPF_JEQ, 1, 127, 5),
        LOAD(BPF_W, 1, FRAME, HEADER + 12), LOAD(BPF_W, 2, FRAME, HEADER + 16), REQUIRE_SAME(1, 2),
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
