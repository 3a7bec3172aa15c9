/* What the files of the net share with each other and with the virtual hosts: net.c (the clock and the events),
 * net_path.c (datagrams), net_stream.c and net_bottleneck.c. */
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
    KIND_SEGMENT,
    KIND_TCP_TIMER
} net_kind;

typedef struct net_queued {
    tf_time at;
    uint64_t sequence;
    net *net;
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
    size_t len;      /* 0: the writer has closed its socket */
    uint8_t data[];
} chunk;

/* The line of all streams in one direction. */
typedef struct pipe_state {
    net_pipe set;
    tf_time busy_until;
    tf_bloat bloat;
    uint64_t written;
} pipe_state;

/* What one end writes to a stream. */
typedef struct stream_way {
    size_t unconfirmed;
    tf_time stuck_since; /* TF_NEVER: the writer knows that all has arrived */
    bool finished;       /* the writer has closed its socket */
    chunk *first;
    chunk *last;
    tf_time last_at; /* when the latest chunk arrives */
    bool scheduled;
    bool blocked;     /* over TCP: the writer waits until the socket is writable */
    tf_time timer_at; /* of TCP */
} stream_way;

typedef struct net_stream {
    struct net_stream *next;
    net *net;
    uint64_t generation;
    bool broken;      /* nothing arrives any more, but its ends may go on writing */
    bool is_download; /* it has no bytes and no events */
    stream_way ways[NET_ENDS];
    tf_time rtt;            /* without a bottleneck: the delays of the pipes, smoothed at each confirmation */
    sim_tcp *tcp;           /* NULL: there is no bottleneck */
    void *owners[NET_ENDS]; /* the sockets of virtual hosts */
} net_stream;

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
    tf_time free_at[2]; /* when their throttles are empty */
    tf_time full_at;    /* when the bucket of a policer is full again */
    tf_fault_way model; /* with has_replay, it replaces the queue above */
} bottleneck_state;

typedef struct net_clock {
    tf_time now;
    uint64_t sequence;
    uint64_t trace;
    net_queued *heap;
    size_t count;
    size_t room;
    uint8_t *lent;
} net_clock;

struct net {
    net_clock *clock; /* its own, or that of a world */
    net_clock own_clock;
    void *wire; /* set: it carries the bytes of real sockets, which include TLS records and packet headers */
    tf_test_random random;
    uint64_t ip_bytes;
    path_state paths[NET_ENDS];
    pipe_state pipes[NET_ENDS]; /* by the writing end */
    bool shared;
    net_stream *streams; /* the newest first */
    net_stream *downloads[NET_ENDS];
    uint64_t downloads_started;
    bool has_bottleneck;
    bool has_replay;
    congestion_kind congestion;
    bottleneck_state bottlenecks[NET_ENDS]; /* by the sending end */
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
/* net_stream.c. The functions of net.h apply these to the newest stream. */
net_stream *net_stream_new(net *n, uint64_t generation);
void net_stream_free(net_stream *s);
net_stream *net_stream_find(const net *n, uint64_t generation);
size_t net_stream_room(const net_stream *s, unsigned end);
void net_stream_write(net_stream *s, unsigned end, tf_slice bytes);
void net_stream_finish(net_stream *s, unsigned end);
void net_stream_break(net_stream *s);
tf_time net_stream_stuck_since(const net_stream *s, unsigned end);
/* These two and the next handle an event. False: there is nothing to report. */
bool net_arrival(net_stream *s, unsigned end, net_event *out);
bool net_confirm(net_stream *s, const net_queued *event, net_event *out);
bool net_tcp_progress(net_stream *s, unsigned end, net_event *out);
/* net_bottleneck.c */
void net_clear_bottleneck(net *n);
/* Queues an IP packet of `size` bytes. The event, whose data it takes, happens `delay` after it has left. */
void net_enqueue(net *n, net_queued event, size_t size, tf_time delay);
void net_depart(net *n, unsigned end);
void net_connect_tcp(net_stream *s, congestion_kind kind);
void net_flush_tcp(net_stream *s, unsigned end);
bool net_tcp_event(net_stream *s, const net_queued *event, net_event *out);

#endif
