/* The name servers of /etc/resolv.conf. c-ares reads the rest of that file, but before 1.24 it drops link-local servers
 * such as fe80::1%wlan0. Any thread. */
#ifndef TF_NODE_NAME_SERVERS_H
#define TF_NODE_NAME_SERVERS_H

#include <stdio.h>

#include "paths/address.h"

#define TF_NAME_SERVERS_MAX 16u

typedef struct tf_name_servers {
    tf_address addresses[TF_NAME_SERVERS_MAX];
    size_t count;
} tf_name_servers;

/* Appends a list of ADDRESS or ADDRESS:PORT, separated by blanks or commas, up to a comment. Skips invalid and repeated
 * entries, and those that do not fit. */
void tf_name_servers_add(tf_name_servers *servers, const char *list);
/* Appends the servers of the file's nameserver lines. */
void tf_name_servers_read(tf_name_servers *servers, FILE *file);
/* Those of /etc/resolv.conf, or 127.0.0.1 if it has none. */
tf_name_servers tf_name_servers_of_system(void);

#endif
