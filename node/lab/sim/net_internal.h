/* What the files of the net share: net.c (the clock and the events), net_path.c (datagrams), net_stream.c,
 * net_bottleneck.c. */
#ifndef TF_TESTS_SIM_NET_INTERNAL_H
#define TF_TESTS_SIM_NET_INTERNAL_H

#include "node/lab/sim/fault.h"
#include "node/lab/sim/net.h"
#include "proto/limits.h"

#define ODDS 1000u
#define TCP_HEADERS 52u

typedef enum net_kind {
    KIND_PACKET,
    KIND_ARRIVAL, /* of the first chunk of a pipe */
    KIND_CONFIRM, /* the writer learns that bytes have arrived */
    KIND_BROKEN,
    KIND_TIMER,
    KIND_DEPARTURE, /* of the first packet in a bottleneck */
    KIND_SEGMENT,   /* this and the next: `number` is the TCP connection */
    KIND_TCP_TIMER
} net_kind;

typedef struct net_queued {
    tf_time at;
    uint64_t sequence;
    net_kind kind;
    unsigned end;
    uint64_t generation;
    uint64_t number;
    uint8_t *data;
    size_t len;
    sim_tcp_packet segment;
} net_queued;

typedef struct chunk {
    struct chunk *next;
    tf_time at;
    uint64_t offset; /* over TCP: it arrives with this byte, and `at` is TF_NEVER until then */
    bool is_end; /* no bytes: the writer has closed its socket */
    size_t len;
    uint8_t data[];
} chunk;

typedef struct pipe_state {
    net_pipe set;
    size_t unconfirmed;
    tf_time stuck_since; /* TF_NEVER: the writer knows that all has arrived */
    bool finished; /* the writer has closed its socket */
    chunk *first;
    chunk *last;
    tf_time busy_until;
    tf_bloat bloat;
    tf_time last_at; /* when the latest chunk arrives: order */
    bool scheduled;
    bool blocked; /* over TCP: the writer waits until the socket is writable */
    uint64_t written;
} pipe_state;

/* A packet in a stall. */
typedef struct waiting {
    struct waiting *next;
    uint64_t generation;
    uint64_t number;
    size_t len;
    uint8_t data[];
} waiting;

typedef struct path_state {
    net_path set;
    tf_time busy_until;
    bool losing; /* in a burst */
    tf_bloat bloat;
    waiting *first;
    waiting *last;
    size_t waiting_bytes;
    uint64_t sent;
} path_state;

typedef struct net_packet net_packet;

typedef struct bottleneck_state {
    net_bottleneck set;
    net_bottleneck_stats stats;
    net_packet *first;
    net_packet *last;
    uint64_t remainder; /* of the division that gave the last transmission time */
    tf_time jitter;
    tf_time jitter_until;
    tf_time last_at[2]; /* the latest arrival of a datagram, and of a segment */
} bottleneck_state;

/* The stream's, and a download from each end. */
enum { CONNECTION_STREAM, CONNECTION_DOWNLOAD, CONNECTIONS = CONNECTION_DOWNLOAD + NET_ENDS };

typedef struct connection_state {
    sim_tcp *tcp;
    uint64_t generation;
    tf_time timer_at[NET_ENDS];
} connection_state;

struct net {
    tf_test_random random;
    tf_time now;
    uint64_t sequence;
    uint64_t trace;
    uint64_t ip_bytes;
    net_queued *heap;
    size_t count;
    size_t room;
    path_state paths[NET_ENDS];
    pipe_state pipes[NET_ENDS]; /* by the writing end */
    bool open;
    bool shared;
    uint64_t generation;
    uint8_t *lent;
    bool has_bottleneck;
    congestion_kind congestion;
    bottleneck_state bottlenecks[NET_ENDS]; /* by the sending end */
    connection_state connections[CONNECTIONS];
};

/* Ends the program. */
void net_fail(const char *what);
void *net_must(void *memory);
/* One of the net's odds. */
bool net_happens(net *n, unsigned odds, unsigned of);
/* When a sender whose own line is busy until `own` can start to transmit. */
tf_time net_line_free_at(const net *n, unsigned end, tf_time own);
/* How long so many bytes take at a rate. */
tf_time net_transmission(uint64_t rate, size_t len);
/* When so many bytes have left a queue that others fill; TF_NEVER: it is full. */
tf_time net_bloated(const net *n, tf_bloat *queue, tf_time length, uint64_t rate, size_t len);
void net_push(net *n, tf_time at, net_queued event);

/* net_path.c */
void net_clear_path(path_state *path);
/* net_stream.c: what comes of an event; false: nothing for the host. */
void net_clear_pipe(pipe_state *pipe);
bool net_arrival(net *n, const net_queued *event, net_event *out);
bool net_confirm(net *n, const net_queued *event, net_event *out);
/* The stream's TCP has run at `end`. */
bool net_tcp_progress(net *n, unsigned end, net_event *out);
/* net_bottleneck.c */
void net_clear_bottleneck(net *n);
/* Queues an IP packet of `size` bytes. The event, whose data it takes, happens `delay` after it has left. */
void net_enqueue(net *n, net_queued event, size_t size, tf_time delay);
void net_depart(net *n, unsigned end);
void net_connect_tcp(net *n, unsigned index, congestion_kind kind);
void net_flush_tcp(net *n, unsigned index, unsigned end);
bool net_tcp_event(net *n, const net_queued *event, net_event *out);

#endif
