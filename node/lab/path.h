/* An emulated point-to-point IP path between two network namespaces: a TUN device in each, and
 * between them delay, jitter, loss, a rate with a queue, repeats, a longest length and holes, each direction by itself;
 * at end a a NAT that can forget (path_nat.h).
 * For kernels without netem; needs CAP_NET_ADMIN. Way 0 goes from end a to end b, way 1 back.
 *
 * Times are nanoseconds of CLOCK_MONOTONIC. Every queue is bounded in packets and bytes: what does not fit is dropped
 * and counted. One thread. Not for packets of which the path should know more than IP, TCP and UDP headers. */
#ifndef TF_TESTS_HARNESS_PATH_H
#define TF_TESTS_HARNESS_PATH_H

#include "node/lab/path_nat.h"
#include "node/lab/sim/fault.h"

#define TF_PATH_WAYS 2
#define TF_PATH_PACKETS_MAX 65536u    /* that wait in one way */
#define TF_PATH_BYTES_MAX (64u << 20) /* and their bytes */
#define TF_PATH_PACKET_MAX 65535u
#define TF_PATH_NEVER UINT64_MAX

typedef struct tf_path_packet {
    uint64_t due;
    uint64_t order; /* of those due at the same time */
    size_t len;
    uint8_t *bytes; /* malloc */
} tf_path_packet;

/* One way. Embed it; zero bytes but for the seed are an empty one. */
typedef struct tf_path_way {
    tf_test_random random; /* to be seeded */
    tf_fault_way faults;
    uint64_t early; /* subtracted from each delay, so that jitter can go both ways */
    uint64_t orders;
    tf_path_packet *heap; /* by due and order */
    size_t count;
    size_t capacity;
    size_t bytes;
    uint64_t in, out, repeated, overflow;
    uint64_t fates[TF_FATE_COUNT];
    uint64_t unmapped;       /* dropped by the NAT: they were for a port that is nobody's */
    uint64_t udp, udp_bytes; /* of what came in, with IP headers */
    uint64_t tcp, tcp_bytes; /* tcp_bytes: payload only, repeats among it */
    uint64_t syns;           /* TCP connections that were begun, each try */
} tf_path_way;

void tf_path_way_free(tf_path_way *way);
/* A packet comes in at `now`: it is copied, or dropped and counted. Aborts without memory. */
void tf_path_way_admit(tf_path_way *way, uint64_t now, tf_slice packet);
/* When the next packet is due, TF_PATH_NEVER if none waits. */
uint64_t tf_path_way_due(const tf_path_way *way);
/* Takes the next one, whose bytes are the caller's to free; there is one. */
tf_path_packet tf_path_way_take(tf_path_way *way);

#define TF_PATH_NAT_END 0u

/* A whole path, its devices with it. */
typedef struct tf_path {
    tf_path_way ways[TF_PATH_WAYS];
    tf_path_nat nat;        /* at TF_PATH_NAT_END */
    int ends[TF_PATH_WAYS]; /* TUN devices, not blocking; way i comes out of end i and goes to the other */
    /* Optional. Sees each packet before its way does, and may change both. False: drop the packet. */
    bool (*filter)(void *ctx, size_t end, uint8_t *packet, size_t len);
    void *ctx;
} tf_path;

/* CLOCK_MONOTONIC. */
uint64_t tf_path_now(void);
/* Takes in what has come out of an end; not all, if it is so much that others would wait. */
void tf_path_read(tf_path *path, size_t end);
/* What is due goes out; a device that is down or full loses it. When the next is due, TF_PATH_NEVER if none waits. */
uint64_t tf_path_deliver(tf_path *path);

#endif
