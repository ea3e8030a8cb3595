/*
 * Configures addresses, routes and routing rules in the current network namespace through rtnetlink(7). Used
 * by krg-netproxy's remote endpoint (namespace.c).
 */
#include "sandbox/netproxy/remote/routing.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/fib_rules.h>
#include <linux/if_addr.h>
#include <linux/net_namespace.h>
#include <linux/netlink.h>
#include <linux/pkt_cls.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_BYTES = 512, QUEUED_PACKETS = 2000 };

struct request {
    struct nlmsghdr header;
    union {
        struct ifaddrmsg address;
        struct rtmsg route;
        struct fib_rule_hdr rule;
        struct tcmsg traffic;
        struct ifinfomsg link;
        struct rtgenmsg generic;
        char bytes[MAX_BYTES];
    };
};

static size_t size_of(const struct address *address) {
    return address->family == 4 ? 4 : 16;
}

static uint8_t family_number(uint8_t family) {
    return family == 4 ? AF_INET : AF_INET6;
}

static struct request make_request(uint16_t type, size_t size) {
    return (struct request){.header = {.nlmsg_len = (uint32_t)NLMSG_LENGTH(size),
                                       .nlmsg_type = type,
                                       .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE}};
}

static void add_attribute(struct request *request, uint16_t type, const void *value, size_t size) {
    struct rtattr *attribute = (void *)((char *)request + NLMSG_ALIGN(request->header.nlmsg_len));
    attribute->rta_type = type;
    attribute->rta_len = (uint16_t)RTA_LENGTH(size);
    memcpy(RTA_DATA(attribute), value, size);
    request->header.nlmsg_len =
        NLMSG_ALIGN(request->header.nlmsg_len) + (uint32_t)RTA_ALIGN(attribute->rta_len);
}

static bool send_request(const struct request *request) {
    struct {
        struct nlmsghdr header;
        struct nlmsgerr result;
        char rest[MAX_BYTES + 64];
    } answer;
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    bool has_reply = fd >= 0 && send(fd, request, request->header.nlmsg_len, 0) >= 0 &&
                     recv(fd, &answer, sizeof answer, 0) >= (ssize_t)NLMSG_LENGTH(sizeof answer.result);
    int error = !has_reply ? errno : answer.header.nlmsg_type == NLMSG_ERROR ? -answer.result.error : EPROTO;
    if (fd >= 0) close(fd);
    errno = error;
    return error == 0 || error == EEXIST;
}

bool bring_up_device(const char *name, int mtu) {
    struct ifreq interface = {0};
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    snprintf(interface.ifr_name, sizeof interface.ifr_name, "%s", name);
    bool ok = fd >= 0;
    if (ok && mtu > 0) {
        interface.ifr_mtu = mtu;
        ok = ioctl(fd, SIOCSIFMTU, &interface) == 0;
        interface.ifr_qlen = QUEUED_PACKETS;
        ok = ok && ioctl(fd, SIOCSIFTXQLEN, &interface) == 0;
    }
    ok = ok && ioctl(fd, SIOCGIFFLAGS, &interface) == 0;
    interface.ifr_flags |= IFF_UP;
    ok = ok && ioctl(fd, SIOCSIFFLAGS, &interface) == 0;
    if (fd >= 0) close(fd);
    return ok;
}

bool reset_device(int device) {
    struct request link = make_request(RTM_SETLINK, sizeof link.link);
    struct request queue = make_request(RTM_DELQDISC, sizeof queue.traffic);
    link.link = (struct ifinfomsg){.ifi_index = device, .ifi_change = IFF_UP};
    queue.header.nlmsg_flags = link.header.nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK;
    queue.traffic = (struct tcmsg){.tcm_ifindex = device, .tcm_parent = TC_H_CLSACT};
    send_request(&queue); /* fails if the device has no filters */
    return send_request(&link);
}

bool add_address(int device, const struct address *address) {
    struct request request = make_request(RTM_NEWADDR, sizeof request.address);
    request.address = (struct ifaddrmsg){.ifa_family = family_number(address->family),
                                         .ifa_prefixlen = (uint8_t)(8 * size_of(address)),
                                         .ifa_flags = address->family == 6 ? IFA_F_NODAD : 0,
                                         .ifa_index = (uint32_t)device};
    add_attribute(&request, IFA_LOCAL, address->bytes, size_of(address));
    add_attribute(&request, IFA_ADDRESS, address->bytes, size_of(address));
    return send_request(&request);
}

static bool change_route(uint16_t type, const struct route *route) {
    struct request request = make_request(type, sizeof request.route);
    bool is_ipv4 = route->family == 4, is_local = route->local_table != 0;
    request.route = (struct rtmsg){.rtm_family = family_number(route->family),
                                   .rtm_dst_len = route->prefix,
                                   .rtm_table = is_local ? route->local_table : RT_TABLE_MAIN,
                                   .rtm_protocol = RTPROT_BOOT,
                                   .rtm_scope = !is_ipv4   ? RT_SCOPE_UNIVERSE
                                                : is_local ? RT_SCOPE_HOST
                                                           : RT_SCOPE_LINK,
                                   .rtm_type = is_local ? RTN_LOCAL : RTN_UNICAST};
    if (route->prefix > 0) add_attribute(&request, RTA_DST, route->to.bytes, size_of(&route->to));
    if (route->from.family != 0)
        add_attribute(&request, RTA_PREFSRC, route->from.bytes, size_of(&route->from));
    add_attribute(&request, RTA_OIF, &route->device, sizeof route->device);
    return send_request(&request);
}

bool add_route(const struct route *route) {
    return change_route(RTM_NEWROUTE, route);
}

bool delete_route(const struct route *route) {
    return change_route(RTM_DELROUTE, route);
}

bool change_rule(uint8_t family, bool add, uint32_t priority, uint8_t table, const char *device,
                 uint32_t mark) {
    struct request request = make_request(add ? RTM_NEWRULE : RTM_DELRULE, sizeof request.rule);
    if (add) request.header.nlmsg_flags |= NLM_F_EXCL;
    request.rule =
        (struct fib_rule_hdr){.family = family_number(family), .table = table, .action = FR_ACT_TO_TBL};
    add_attribute(&request, FRA_PRIORITY, &priority, sizeof priority);
    if (device != NULL) add_attribute(&request, FRA_IIFNAME, device, strlen(device) + 1);
    if (mark != 0) add_attribute(&request, FRA_FWMARK, &mark, sizeof mark);
    return send_request(&request);
}

bool add_destination_rule(uint32_t priority, const struct address *to, const struct address *from,
                          uint8_t from_prefix) {
    struct request request = make_request(RTM_NEWRULE, sizeof request.rule);
    request.header.nlmsg_flags |= NLM_F_EXCL;
    request.rule = (struct fib_rule_hdr){.family = family_number(to->family),
                                         .dst_len = (uint8_t)(8 * size_of(to)),
                                         .src_len = from_prefix,
                                         .table = from == NULL ? RT_TABLE_UNSPEC : RT_TABLE_MAIN,
                                         .action = from == NULL ? FR_ACT_UNREACHABLE : FR_ACT_TO_TBL};
    add_attribute(&request, FRA_PRIORITY, &priority, sizeof priority);
    add_attribute(&request, FRA_DST, to->bytes, size_of(to));
    if (from != NULL) add_attribute(&request, FRA_SRC, from->bytes, size_of(from));
    return send_request(&request);
}

bool set_namespace_id(int namespace_fd, int32_t id) {
    struct request request = make_request(RTM_NEWNSID, sizeof request.generic);
    add_attribute(&request, NETNSA_FD, &namespace_fd, sizeof namespace_fd);
    add_attribute(&request, NETNSA_NSID, &id, sizeof id);
    return send_request(&request) && errno != EEXIST;
}

bool add_egress_filter(int device, uint16_t protocol, int program) {
    struct request queue = make_request(RTM_NEWQDISC, sizeof queue.traffic);
    struct request filter = make_request(RTM_NEWTFILTER, sizeof filter.traffic);
    const struct {
        struct rtattr header;
        uint32_t value;
    } options[] = {{{sizeof *options, TCA_BPF_FD}, (uint32_t)program},
                   {{sizeof *options, TCA_BPF_FLAGS}, TCA_BPF_FLAG_ACT_DIRECT}};
    queue.header.nlmsg_flags |= NLM_F_EXCL;
    queue.traffic = (struct tcmsg){
        .tcm_ifindex = device, .tcm_handle = TC_H_MAKE(TC_H_CLSACT, 0), .tcm_parent = TC_H_CLSACT};
    add_attribute(&queue, TCA_KIND, "clsact", sizeof "clsact");
    filter.traffic = (struct tcmsg){.tcm_ifindex = device,
                                    .tcm_parent = TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_EGRESS),
                                    .tcm_info = htons(protocol)};
    add_attribute(&filter, TCA_KIND, "bpf", sizeof "bpf");
    add_attribute(&filter, TCA_OPTIONS, options, sizeof options);
    return send_request(&queue) && send_request(&filter);
}
