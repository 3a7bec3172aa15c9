#include "node/sys/socket_owner.h"

#include <errno.h>
#include <grp.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <pwd.h>
#include <stdio.h>
#include <unistd.h>

#include "node/base/wire_reasons.h"

#define LOOPBACK_INTERFACE 1u /* in every network namespace */
#define NAME_SIZE 64u
#define GROUPS_MAX 4096

/* -- the kernel's word --------------------------------------------------------------------------------------------- */

static void put_end(const tf_address *end, __be16 *port, __be32 host[4])
{
    if (end->u.any.sa_family == AF_INET) {
        *port = end->u.v4.sin_port;
        memcpy(host, &end->u.v4.sin_addr, sizeof(end->u.v4.sin_addr));
    } else {
        *port = end->u.v6.sin6_port;
        memcpy(host, &end->u.v6.sin6_addr, sizeof(end->u.v6.sin6_addr));
    }
}

/* Returns 0 or an errno. */
static int ask_kernel(int link, const tf_address *own, const tf_address *other, uid_t *user)
{
    struct {
        struct nlmsghdr head;
        struct inet_diag_req_v2 body;
    } question = {{.nlmsg_len = sizeof(question), .nlmsg_type = SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
                  {.sdiag_family = (uint8_t)other->u.any.sa_family,
                   .sdiag_protocol = IPPROTO_TCP,
                   .id = {.idiag_if = LOOPBACK_INTERFACE, .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}}};
    struct {
        struct nlmsghdr head;
        union {
            struct inet_diag_msg socket;
            struct nlmsgerr failure;
        };
    } answer = {0};
    put_end(other, &question.body.id.idiag_sport, question.body.id.idiag_src);
    put_end(own, &question.body.id.idiag_dport, question.body.id.idiag_dst);
    if (send(link, &question, sizeof(question), 0) < 0 || recv(link, &answer, sizeof(answer), MSG_DONTWAIT) < 0) {
        return errno;
    }
    if (answer.head.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
        return answer.failure.error < 0 ? -answer.failure.error : EPROTO;
    }
    *user = answer.socket.idiag_uid;
    /* The kernel reports root for a closed socket, and falls back to a listener on the same port. */
    return answer.socket.idiag_state == TCP_ESTABLISHED && answer.socket.idiag_inode != 0 ? 0 : ENOTCONN;
}

static int find_user(const tf_address *own, const tf_address *other, uid_t *user)
{
    const int link = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (link < 0) {
        return errno;
    }
    const int error = ask_kernel(link, own, other, user);
    (void)close(link);
    return error;
}

/* -- the group ----------------------------------------------------------------------------------------------------- */

typedef struct account {
    char name[NAME_SIZE]; /* the number, if the user has no entry */
    gid_t group;
    bool has_entry;
} account;

static account account_of(uid_t user)
{
    const struct passwd *entry = getpwuid(user);
    account found = {.has_entry = entry != NULL};
    if (entry == NULL) {
        (void)snprintf(found.name, sizeof(found.name), "%u", (unsigned)user);
    } else {
        (void)snprintf(found.name, sizeof(found.name), "%s", entry->pw_name);
        found.group = entry->pw_gid;
        found.has_entry = strlen(entry->pw_name) < sizeof(found.name); /* a part of it could be another's name */
    }
    return found;
}

static bool is_member(const account *user, gid_t group)
{
    gid_t groups[GROUPS_MAX];
    int count = GROUPS_MAX;
    (void)getgrouplist(user->name, user->group, groups, &count);
    for (int i = 0; i < count && i < GROUPS_MAX; i++) {
        if (groups[i] == group) {
            return true;
        }
    }
    return false;
}

static bool is_in_clients_group(uid_t uid, char why[TF_WHY_MAX])
{
    char name[NAME_SIZE + sizeof("-clients")];
    const account self = account_of(geteuid());
    const account user = account_of(uid);
    if (!self.has_entry || !user.has_entry) {
        (void)tf_why(why, TF_REASON_NO_OWNER "the user %s; admit its key with: twofold invite", user.name);
        return false;
    }
    (void)snprintf(name, sizeof(name), "%s-clients", self.name);
    const struct group *clients = getgrnam(name);
    if (clients == NULL) {
        (void)tf_why(why, TF_REASON_NO_OWNER "%s; run: sudo addgroup %s; sudo adduser %s %s", user.name, name,
                     user.name, name);
        return false;
    }
    (void)tf_why(why, TF_REASON_NO_OWNER "%s; run: sudo adduser %s %s", user.name, user.name, name);
    return is_member(&user, clients->gr_gid);
}

bool tf_socket_is_of_owner(const tf_address *own, const tf_address *other, char why[TF_WHY_MAX])
{
    uid_t user = 0;
    const int error = find_user(own, other, &user);
    if (error != 0) {
        (void)tf_why(why, TF_REASON_NO_OWNER "this socket, since the kernel does not name its user (sock_diag: %s)",
                     strerror(error));
        return false;
    }
    return user == 0 || user == geteuid() || is_in_clients_group(user, why);
}
