/* The faults of one direction of a link: which packets are lost, and when the others arrive. Pure.
 *
 * The forwarder and the path emulator carry real packets by this model. The simulator shares its loss and bufferbloat, and
 * on a link with a trace also its queues; otherwise it has its own (net.h). Faults are set in the units below; `now` and all
 * results are in nanoseconds, because a packet can take less than a microsecond on a fast link. */
#ifndef TF_LAB_SIM_FAULT_H
#define TF_LAB_SIM_FAULT_H

#include "node/lab/sim/bloat.h"
#include "node/lab/sim/support.h"
#include "node/lab/sim/trace.h"

#define TF_FAULT_MILLION 1000000u
#define TF_FAULT_NS_PER_US UINT64_C(1000)
#define TF_FAULT_QUEUE_BYTES (64u << 10)
#define TF_FAULT_FULL TF_BLOAT_FULL

typedef enum tf_scenario_fault {
    TF_FAULT_DELAY,     /* us, one way */
    TF_FAULT_JITTER,    /* us more, at random */
    TF_FAULT_LOSS,      /* millionths */
    TF_FAULT_BURST,     /* packets in a row that loss takes on average; 0 and 1: each by itself */
    TF_FAULT_REPEAT,    /* millionths */
    TF_FAULT_RATE,      /* bits a second; 0: any */
    TF_FAULT_QUEUE,     /* bytes that wait for the rate; 0: TF_FAULT_QUEUE_BYTES */
    TF_FAULT_BLOAT,     /* us: the queue before the rate (or 20 Mbit/s) is that long, and others fill it (bloat.h) */
    TF_FAULT_MTU,       /* bytes of a packet; 0: any */
    TF_FAULT_BLACKHOLE, /* 1: what goes in is gone, nobody is told; this and the next two are 0 or 1 */
    TF_FAULT_STALL,     /* 1: nothing moves, connections stay */
    TF_FAULT_CUT,       /* 1: connections are reset, new ones refused */
    TF_FAULT_FLAP,      /* us: a blackhole for so long, then none for so long, and so on */
    TF_FAULT_COUNT
} tf_scenario_fault;

/* Embed it; zero bytes are a perfect link. */
typedef struct tf_fault_way {
    uint64_t value[TF_FAULT_COUNT]; /* may be changed at any time */
    uint64_t free_at;               /* when the last packet that waits for the rate has left */
    tf_bloat bloat;
    tf_trace_queue replay; /* packets pass it before the rate */
    bool in_burst;
} tf_fault_way;

typedef enum tf_fate { TF_FATE_PASSES, TF_FATE_HOLE, TF_FATE_TOO_LONG, TF_FATE_LOST, TF_FATE_COUNT } tf_fate;

/* Whether the next packet is lost: `odds` in `of` are, `length` in a row on average (Gilbert's model). */
bool tf_fault_burst(bool *in_burst, tf_test_random *random, uint64_t odds, uint64_t of, uint64_t length);

/* Sets one value. The end of a rate also empties its queue, so that a later rate starts afresh. */
void tf_fault_set(tf_fault_way *way, tf_scenario_fault fault, uint64_t value);
/* Sets the trace. True: this has ended another one, whose queued bytes no longer delay new ones. */
bool tf_fault_set_trace(tf_fault_way *way, const tf_trace *trace, uint64_t now);
/* The fate of the next packet. BLACKHOLE, STALL and CUT all drop it. */
tf_fate tf_fault_judge(tf_fault_way *way, tf_test_random *random, size_t len);
bool tf_fault_repeats(const tf_fault_way *way, tf_test_random *random);
/* When a packet has passed the trace and then the rate, each with a queue. TF_FAULT_FULL: one has no room. */
uint64_t tf_fault_send_packet(tf_fault_way *way, uint64_t now, size_t len);
/* The same for the bytes of a stream, which bounds its own queue. Only BLOAT refuses them. */
uint64_t tf_fault_send_bytes(tf_fault_way *way, uint64_t now, size_t len);
/* The delay of the next packet, with its jitter. */
uint64_t tf_fault_delay(const tf_fault_way *way, tf_test_random *random);

/* Sets the DELAY, QUEUE and LOSS that belong to one way of a profile. */
void tf_fault_set_profile(uint64_t value[TF_FAULT_COUNT], const tf_profile *profile, unsigned way);
/* QUEUE, or its default. */
size_t tf_fault_queue(const uint64_t value[TF_FAULT_COUNT]);
/* The longest UDP payload that MTU admits over IPv4; 0: any. */
size_t tf_fault_udp_mtu(const uint64_t value[TF_FAULT_COUNT]);

#endif
