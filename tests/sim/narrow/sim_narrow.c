/* Backlogs on narrow links: prints the measurements of each case, and fails if one misses its target. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/lab/trace_file.h"
#include "tests/sim/narrow/timeline.h"
#include "tests/sim/narrow/uplinks.h"
#include "tests/sim/narrow/world.h"

#define WORDS_MAX 32u
#define UDP_HEADERS 28u
#define SHARE_RUNS 16u

static const char usage[] =
    "usage: sim_narrow [OPTION]... [WORD]...\n"
    "Runs the cases whose names have every WORD; a,b means a or b, ^a means not a, and \"all\" matches every case.\n"
    "Without words, runs a sample twice and compares the traces.\n"
    "  --list          print the names only\n"
    "  --misses        print only the cases that miss a target\n"
    "  --delivery      judge only that delivery is exact and in order\n"
    "  --verbose[=MS]  print a timeline, with a line every 200 ms\n"
    "  --alone         send no small messages\n"
    "  --seconds=N     measure for N seconds\n"
    "  --trace=FILE    replace a profile with a recording; a second one is for the acks\n"
    "  --seed=N\n";

typedef struct request {
    narrow_options options;
    const char *words[WORDS_MAX];
    size_t word_count;
    tf_recording recordings[NET_ENDS];
    size_t recording_count;
    unsigned seconds;
    bool list;
    bool misses;
    bool delivery;
    bool alone;
} request;

static bool has_word(const char *name, const char *word, size_t len)
{
    for (const char *at = name; *at != '\0'; at += strspn(at, " ")) {
        size_t own = strcspn(at, " ");
        if (own == len && memcmp(at, word, len) == 0) {
            return true;
        }
        at += own;
    }
    return false;
}

static bool matches(const char *name, const char *word)
{
    bool negated = word[0] == '^';
    bool found = strcmp(word, "all") == 0;
    for (const char *at = word + negated; *at != '\0'; at += strspn(at, ",")) {
        size_t len = strcspn(at, ",");
        found = found || has_word(name, at, len);
        at += len;
    }
    return found != negated;
}

static bool is_selected(const request *q, const narrow_case *c)
{
    bool selected = q->word_count > 0 || c->is_sample;
    for (size_t i = 0; i < q->word_count; i++) {
        selected = selected && matches(c->name, q->words[i]);
    }
    return selected;
}

static void note(char *misses, bool missed, const char *what)
{
    if (missed) {
        memcpy(misses + strlen(misses), what, strlen(what) + 1);
    }
}

/* Prints the line of a case. False: it has missed a target. */
static bool judge(const request *q, const narrow_case *c, const narrow_result *r)
{
    const narrow_targets *want = &c->targets;
    const narrow_uplink *u = &c->uplinks[0];
    char misses[128] = "";
    unsigned from = c->ways == WAY_DOWN;
    double ways = c->ways == WAY_BOTH ? 2 : 1;
    double payload = r->payload == 0 ? 1 : (double)r->payload / ways;
    double goodput = (double)r->delivered / (double)narrow_plain_tcp(c, q->options.seed);
    double link_share = (double)r->delivered / ways / (double)(u->kbits * 125 * (c->seconds - c->settled));
    double cost = (double)r->ip_bytes[from] / payload;
    double back = (double)r->ip_bytes[1 - from] / payload;
    double metered = (double)r->metered_bytes / payload;
    double neighbor = (double)r->neighbor / (double)(u->kbits * 125 * (c->seconds - c->settled));
    double policed = (double)r->policed_bytes / (double)r->ip_bytes[from];
    tf_time flow_limit = u->rtt / 2 + (c->size + UDP_HEADERS) * TF_SECOND / (u->kbits * 125) + want->flow_added;
    note(misses, want->p99 != 0 && r->p99 > want->p99, " p99");
    note(misses, want->worst != 0 && r->worst > want->worst, " max");
    note(misses, want->flow_added != 0 && r->median > flow_limit, " p50");
    note(misses, want->median != 0 && r->median > want->median, " p50");
    note(misses, neighbor < want->neighbor, " neighbor");
    note(misses, want->policed != 0 && policed >= want->policed, " policed");
    note(misses, goodput < want->goodput, " goodput");
    note(misses, link_share < want->link_share, " link");
    note(misses, want->cost != 0 && cost + back > want->cost, " ip");
    note(misses, want->metered != 0 && metered >= want->metered, " metered");
    note(misses, r->refused != 0, " queue-full");
    note(misses, r->missing != 0, " lost");
    if (q->misses && misses[0] == '\0') {
        return true;
    }
    (void)printf("%-52s p50 %4" PRIu64 " p99 %5" PRIu64 "/%-4" PRIu64 " max %5" PRIu64 "  tcp %3.0f%% link %3.0f%%"
                 "  ip %.2f back %.2f  drops %" PRIu64,
                 c->name, r->median / TF_MS, r->p99 / TF_MS, want->p99 / TF_MS, r->worst / TF_MS, 100 * goodput,
                 100 * link_share, cost, back, r->dropped);
    if (want->metered != 0) {
        (void)printf(" metered %.2f%%", 100 * metered);
    }
    if (r->neighbor != 0) {
        (void)printf(" neighbor %.0f%%", 100 * neighbor);
    }
    if (u->polices) {
        (void)printf(" policed %.1f%%", 100 * policed);
    }
    if (r->dials + r->missing != 0) {
        (void)printf(" dials %" PRIu64 " lost %" PRIu64, r->dials, r->missing / c->size);
    }
    (void)printf("%s%s\n", misses[0] == '\0' ? "" : "  MISS", misses);
    return misses[0] == '\0';
}

/* Seeds the uplink's profile, or replaces it with the recordings, which then begin with the backlog. */
static void choose_traces(const request *q, narrow_uplink *u, tf_trace traces[NET_ENDS])
{
    for (size_t way = 0; way < NET_ENDS; way++) {
        traces[way] = u->traces[way];
        traces[way].seed = q->options.seed;
        if (q->recording_count > 0) {
            const tf_recording *r = &q->recordings[way % q->recording_count];
            tf_time lead = NARROW_START - TF_SECOND; /* the clock of a net starts at 1 s */
            uint32_t period = r->times[r->count - 1];
            traces[way] = (tf_trace){.recording = r, .offset_ms = period - (uint32_t)(lead / TF_MS % period)};
        }
    }
    if (q->recording_count > 0) {
        const tf_recording *r = &q->recordings[0];
        u->kbits = r->count * TF_RECORDING_BYTES_PER_LINE * 8 / r->times[r->count - 1] + 1;
    }
    u->traces = traces;
}

/* One run's share beside a download depends on how their losses happen to fall, so the mean over round trips within 15%
 * of the case's counts. */
static void average_shares(const request *q, narrow_case c, narrow_result *r)
{
    const tf_time rtt = c.uplinks[0].rtt;
    for (unsigned i = 1; i < SHARE_RUNS; i++) {
        c.uplinks[0].rtt = rtt * (100 - SHARE_RUNS + 2 * i + 1) / 100;
        const narrow_result other = narrow_run(&c, &q->options);
        r->delivered += other.delivered;
        r->neighbor += other.neighbor;
    }
    r->delivered /= SHARE_RUNS;
    r->neighbor /= SHARE_RUNS;
}

static bool run(const request *q, narrow_case c)
{
    if (q->list) {
        return puts(c.name) >= 0;
    }
    tf_trace traces[NET_ENDS];
    if (c.uplinks[0].traces != NULL) {
        choose_traces(q, &c.uplinks[0], traces);
    }
    c.seconds = q->seconds != 0 ? c.settled + q->seconds : c.seconds;
    c.alone = c.alone || q->alone;
    c.targets = q->delivery ? (narrow_targets){0} : c.targets;
    if (q->options.timeline != 0) {
        timeline_print_legend();
    }
    narrow_result r = narrow_run(&c, &q->options);
    if (q->word_count == 0 && c.uplinks[0].kbits < 1000 && narrow_run(&c, &q->options).trace != r.trace) {
        (void)printf("%s: not reproducible\n", c.name);
        return false;
    }
    if (c.targets.neighbor != 0 && q->options.timeline == 0) {
        average_shares(q, c, &r);
    }
    return judge(q, &c, &r);
}

/* The positive number after `prefix`; 0: there is none. */
static unsigned number_after(const char *arg, const char *prefix)
{
    char *end = NULL;
    unsigned long value = strncmp(arg, prefix, strlen(prefix)) == 0 ? strtoul(arg + strlen(prefix), &end, 10) : 0;
    return value != 0 && value <= 100000 && *end == '\0' ? (unsigned)value : 0;
}

static bool read_recording(request *q, const char *path)
{
    tf_recording_error error;
    if (!tf_trace_file_read(&q->recordings[q->recording_count++], path, &error)) {
        tf_trace_file_print_error(stderr, path, &error);
        return false;
    }
    return true;
}

static bool parse(request *q, const char *arg)
{
    if (strcmp(arg, "--list") == 0) {
        q->list = true;
    } else if (strcmp(arg, "--misses") == 0) {
        q->misses = true;
    } else if (strcmp(arg, "--delivery") == 0) {
        q->delivery = true;
    } else if (strcmp(arg, "--alone") == 0) {
        q->alone = true;
    } else if (strcmp(arg, "--verbose") == 0) {
        q->options.timeline = 200 * TF_MS;
    } else if (number_after(arg, "--verbose=") != 0) {
        q->options.timeline = number_after(arg, "--verbose=") * TF_MS;
    } else if (number_after(arg, "--seconds=") != 0) {
        q->seconds = number_after(arg, "--seconds=");
    } else if (number_after(arg, "--seed=") != 0) {
        q->options.seed = number_after(arg, "--seed=");
    } else if (strncmp(arg, "--trace=", strlen("--trace=")) == 0 && q->recording_count < NET_ENDS) {
        return read_recording(q, arg + strlen("--trace="));
    } else if (arg[0] != '-' && q->word_count < WORDS_MAX) {
        q->words[q->word_count++] = arg;
    } else {
        return false;
    }
    return true;
}

int main(int argc, char **argv)
{
    static request q = {.options.seed = 1};
    size_t count = 0;
    size_t selected = 0;
    size_t missed = 0;
    for (int i = 1; i < argc; i++) {
        if (!parse(&q, argv[i])) {
            (void)fputs(usage, stderr);
            return 2;
        }
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    const narrow_case *cases = narrow_cases(&count);
    for (size_t i = 0; i < count; i++) {
        if (is_selected(&q, &cases[i])) {
            selected++;
            missed += run(&q, cases[i]) ? 0 : 1;
        }
    }
    (void)printf("%zu cases, %zu missed, seed %" PRIu64 "\n", selected, missed, q.options.seed);
    return selected == 0 ? 2 : missed != 0;
}
