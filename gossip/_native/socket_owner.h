/* Asks Linux who owns a TCP socket of this machine. The kernel finds it by its addresses, so the
   cost does not grow with the number of sockets.

   The functions return 0 or an errno. ENOENT: the socket is closed, and so has no owner. EREMOTE: it
   is not on this machine. Any other: the question has failed. */

#ifndef GOSSIP_SOCKET_OWNER_H
#define GOSSIP_SOCKET_OWNER_H

#include "system.h"

typedef struct {
    uint32_t user, inode;
} gossip_owner;

#ifdef __linux__

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>

enum { GOSSIP_LOOPBACK_INTERFACE = 1 };

static inline int gossip_open_diag(void)
{
    return socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
}

static inline void gossip_diag_end(const struct sockaddr_in6 *end, __be16 *port, __be32 *host)
{
    *port = end->sin6_port;
    if (end->sin6_family == AF_INET6)
        memcpy(host, &end->sin6_addr, 16);
    else
        memcpy(host, &((const struct sockaddr_in *)end)->sin_addr, 4);
}

/* The socket at `at` that is connected to `to`; if that is NULL, the one that listens there. */
static inline int gossip_ask_diag(int diag, const struct sockaddr_in6 *at,
                                  const struct sockaddr_in6 *to, gossip_owner *owner)
{
    struct { struct nlmsghdr head; struct inet_diag_req_v2 body; } request = {
        {.nlmsg_len = sizeof request, .nlmsg_type = SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
        {.sdiag_family = (uint8_t)at->sin6_family, .sdiag_protocol = IPPROTO_TCP,
         .idiag_states = ~0u, .id.idiag_cookie = {~0u, ~0u},
         .id.idiag_if = GOSSIP_LOOPBACK_INTERFACE}};    /* else one that is bound to it is missed */
    struct {
        struct nlmsghdr head;
        union { struct inet_diag_msg found; struct nlmsgerr failure; };
    } answer;
    struct inet_diag_sockid *id = &request.body.id;
    gossip_diag_end(at, &id->idiag_sport, id->idiag_src);
    gossip_diag_end(to ? to : at, &id->idiag_dport, id->idiag_dst);
    if (!to)
        id->idiag_dport = 0;
    if (send(diag, &request, sizeof request, 0) < 0
        || recv(diag, &answer, sizeof answer, MSG_DONTWAIT) < 0)
        return errno;
    if (answer.head.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return answer.head.nlmsg_type == NLMSG_ERROR && answer.failure.error ? -answer.failure.error : EPROTO;
    /* The kernel answers with the listener if no connection matches. It reports a socket that is
       closed or not accepted yet as root's, but without an inode. */
    if ((answer.found.idiag_state == TCP_LISTEN) != !to || !answer.found.idiag_inode)
        return ENOENT;
    *owner = (gossip_owner){answer.found.idiag_uid, answer.found.idiag_inode};
    return 0;
}

static inline int gossip_is_local_peer(const struct sockaddr_in6 *peer, const struct sockaddr_in6 *own)
{
    __be32 theirs[4] = {0}, ours[4] = {0};
    __be16 port;
    int is_v6 = peer->sin6_family == AF_INET6;
    gossip_diag_end(peer, &port, theirs);
    gossip_diag_end(own, &port, ours);
    if ((!is_v6 || IN6_IS_ADDR_V4MAPPED(&peer->sin6_addr)) && ntohl(theirs[is_v6 ? 3 : 0]) >> 24 == 127)
        return 1;
    return memcmp(theirs, ours, sizeof ours) == 0;
}

/* The owner of the other end of `fd`. For a dialed connection, that is whoever listens. */
static inline int gossip_peer_owner(int fd, int is_dialed, gossip_owner *owner)
{
    struct sockaddr_in6 peer, own;
    socklen_t peer_size = sizeof peer, own_size = sizeof own;
    int diag, is_local, error = ENOENT;
    if (getpeername(fd, (struct sockaddr *)&peer, &peer_size) != 0
        || getsockname(fd, (struct sockaddr *)&own, &own_size) != 0)
        return errno == ENOTCONN ? ENOENT : errno;
    if ((diag = gossip_open_diag()) < 0)
        return errno;
    is_local = gossip_is_local_peer(&peer, &own);
    if (is_dialed && is_local)      /* a listener at 0.0.0.0 matches the addresses of all machines */
        error = gossip_ask_diag(diag, &peer, NULL, owner);
    if (error == ENOENT)
        error = gossip_ask_diag(diag, &peer, &own, owner);
    close(diag);
    return error == ENOENT && !is_local ? EREMOTE : error;
}

/* `host` has 4 or 16 bytes. */
static inline int gossip_listener_owner(const char *host, size_t size, uint16_t port, gossip_owner *owner)
{
    union { struct sockaddr_in6 v6; struct sockaddr_in v4; } at = {
        {.sin6_family = size == 16 ? AF_INET6 : AF_INET, .sin6_port = htons(port)}};
    int error, diag = gossip_open_diag();
    if (diag < 0)
        return errno;
    if (size == 16)
        memcpy(&at.v6.sin6_addr, host, 16);
    else
        memcpy(&at.v4.sin_addr, host, 4);
    error = gossip_ask_diag(diag, &at.v6, NULL, owner);
    close(diag);
    return error;
}

#else

static inline int gossip_peer_owner(int fd, int is_dialed, gossip_owner *owner)
{
    (void)fd, (void)is_dialed, (void)owner;
    return ENOSYS;
}

static inline int gossip_listener_owner(const char *host, size_t size, uint16_t port, gossip_owner *owner)
{
    (void)host, (void)size, (void)port, (void)owner;
    return ENOSYS;
}

#endif
#endif
