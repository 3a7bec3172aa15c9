#include "node/cli/pub_reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "proto/limits.h"

#define RESERVE_FILE "refused.reserve"
#define RESERVE ((uint64_t)256 << 10)      /* about 1,000 short messages share a sync */
#define RESERVE_MIN ((uint64_t)16 << 10)   /* a smaller one would stop ordinary lines halfway */
#define DISK_SHARE 4u                      /* the spool needs the other three quarters of the free space */
#define BLOCK 4096u                        /* st_blocks may include one of metadata */
#define STAT_UNIT 512                      /* of st_blocks; musl has no name for it */
#define LINE_COST (96u + TF_CLIENT_ID_MAX) /* field names, code, base64 padding and client id */
#define READ_MIN 64u                       /* a sync is better than smaller reads */
#define LINE_USUAL 4096u                   /* assumed for a line that is still unread */

/* -- the file ------------------------------------------------------------------------------------------------------ */

static const char *path_of(const tf_pub_spool *spool, const char *name, char out[TF_PATH_MAX])
{
    (void)snprintf(out, TF_PATH_MAX, "%s/%s", spool->sender.parts[0].path, name);
    return out;
}

/* Looked up each time, because the user may move refused.jsonl away. */
static struct stat find(const tf_pub_spool *spool, char path[TF_PATH_MAX])
{
    struct stat file;
    const bool exists = stat(path_of(spool, TF_SPOOL_REFUSED_FILE, path), &file) == 0 ||
                        stat(path_of(spool, RESERVE_FILE, path), &file) == 0;
    return exists ? file : (struct stat){0};
}

static uint64_t measure(const tf_pub_spool *spool)
{
    char path[TF_PATH_MAX];
    const struct stat file = find(spool, path);
    const int64_t bytes = (int64_t)file.st_blocks * STAT_UNIT - file.st_size - BLOCK;
    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* False only for lack of space: a file system that cannot preallocate must not stop the input. */
static bool allocate(const tf_pub_spool *spool, uint64_t bytes)
{
    char path[TF_PATH_MAX];
    const off_t end = find(spool, path).st_size;
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    const bool failed = fd < 0 || fallocate(fd, FALLOC_FL_KEEP_SIZE, end, (off_t)(bytes + BLOCK)) != 0;
    const bool is_full = failed && tf_files_err(errno) == TF_ERR_FULL;
    if (fd >= 0) {
        (void)close(fd);
    }
    return !is_full;
}

static void grow(tf_pub_reserve *reserve)
{
    struct statvfs disk;
    uint64_t wanted = RESERVE + 2 * reserve->cost;
    if (statvfs(reserve->spool->dir.path, &disk) == 0 && disk.f_blocks > 0) {
        const uint64_t share = ((uint64_t)disk.f_bavail * disk.f_frsize + reserve->held) / DISK_SHARE;
        wanted = wanted < share ? wanted : share;
    }
    const bool is_useful = wanted > reserve->held && wanted >= RESERVE_MIN;
    reserve->can_grow = is_useful && allocate(reserve->spool, wanted);
    if (reserve->can_grow) {
        reserve->held = wanted;
    }
}

static void release(tf_pub_reserve *reserve)
{
    char path[TF_PATH_MAX];
    const off_t end = find(reserve->spool, path).st_size;
    reserve->can_grow = false;
    if (truncate(path, end) == 0) {
        reserve->held = 0;
    }
}

FILE *tf_pub_reserve_open(const tf_pub_spool *spool)
{
    char from[TF_PATH_MAX];
    char to[TF_PATH_MAX];
    (void)find(spool, from);
    (void)rename(from, path_of(spool, TF_SPOOL_REFUSED_FILE, to));
    return tf_spooler_open_refused(&spool->sender);
}

/* -- the input ----------------------------------------------------------------------------------------------------- */

/* Upper bound in JSON or base64. An escape has six bytes, and replaces one control byte or at least two others. */
static size_t cost_of(tf_slice bytes)
{
    size_t cost = 0;
    for (size_t i = 0; i < bytes.len; i++) {
        const uint8_t byte = bytes.data[i];
        if (byte < ' ' || byte == 0x7f) {
            cost += 6;
        } else {
            cost += byte < 0x80 ? 2 : 3;
        }
    }
    return cost;
}

bool tf_pub_reserve_add(const tf_pub_spool *spool, const tf_spool_message *message)
{
    return allocate(spool, measure(spool) + LINE_COST + cost_of(message->meta) + cost_of(message->body));
}

/* Adds the new bytes of the input to the cost. Returns true if the input ends between two messages. */
static bool count(tf_pub_reserve *reserve, const tf_pub_input *input)
{
    tf_slice rest = tf_slice_of(input->buf + reserve->counted, input->len - reserve->counted);
    bool is_complete = true;
    while (rest.len > 0) {
        tf_slice part;
        is_complete = tf_pub_input_split(input, &rest, &part);
        reserve->cost += cost_of(part) + (is_complete ? reserve->line_cost : 0);
        reserve->has_message |= is_complete;
    }
    reserve->counted = input->len;
    return is_complete;
}

/* Without a reserve, a line is started only if the spool has room, and is read bytewise to stop at its end. */
static bool can_start_line(const tf_pub_reserve *reserve)
{
    if (reserve->has_message) { /* a failed request would also block the lines that were read */
        return reserve->cost < LINE_USUAL;
    }
    return tf_spool_make_room(tf_spooler_in(&reserve->spool->sender), reserve->line_cost + (size_t)2 * LINE_USUAL);
}

static size_t allowance(tf_pub_reserve *reserve, bool is_between_messages)
{
    if (reserve->held < RESERVE_MIN + 2 * reserve->line_cost) {
        return !is_between_messages || can_start_line(reserve) ? 1 : 0;
    }
    const uint64_t spare = reserve->held > reserve->cost ? reserve->held - reserve->cost : 0;
    const size_t bytes = (size_t)(spare / reserve->line_cost); /* each byte may end a message */
    if (reserve->has_message) {
        return bytes < READ_MIN && spare < reserve->cost ? 0 : bytes;
    }
    if (bytes == 0 && tf_spooler_get_stats(&reserve->spool->sender).waiting == 0) {
        release(reserve); /* no ack will free space for this long message, but the spool may still take it */
        return 1;
    }
    return bytes;
}

static size_t limit(void *ctx, const tf_pub_input *input, bool is_first)
{
    tf_pub_reserve *reserve = ctx;
    if (is_first) {
        if (tf_spooler_get_stats(&reserve->spool->sender).unsynced > 0) {
            return 0;
        }
        *reserve = (tf_pub_reserve){.spool = reserve->spool,
                                    .line_cost = reserve->line_cost,
                                    .held = measure(reserve->spool),
                                    .cost = reserve->line_cost,
                                    .can_grow = true};
    }
    const bool is_between_messages = count(reserve, input);
    const bool is_low = reserve->held < reserve->cost + RESERVE / 2;
    if (is_low && reserve->can_grow && !reserve->has_message) {
        grow(reserve);
    }
    const size_t bytes = allowance(reserve, is_between_messages);
    if (bytes == 0 && !reserve->has_message) {
        tf_pub_spool_pause(reserve->spool);
    }
    return bytes;
}

void tf_pub_reserve_attach(tf_pub_reserve *reserve, tf_pub_spool *spool, tf_pub_input *input, tf_slice meta)
{
    *reserve = (tf_pub_reserve){.spool = spool, .line_cost = LINE_COST + cost_of(meta), .held = measure(spool)};
    input->limit = limit;
    input->limit_ctx = reserve;
    if (input->source != TF_PUB_LINES) {
        grow(reserve);
    }
}
