#include "node/mesh/announcement.h"

#include <xxhash.h>

#include "proto/wire.h"

#define PACKET_TYPE 0x10u /* no probe, handshake or sealed packet begins with it */

uint64_t tf_announcement_tag(const tf_node_id *id)
{
    return XXH3_64bits(id->bytes, sizeof(id->bytes));
}

void tf_announcement_write(uint64_t tag, uint8_t out[TF_ANNOUNCEMENT_LEN])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_ANNOUNCEMENT_LEN);
    tf_wr_u8(&w, PACKET_TYPE);
    tf_wr_u64(&w, tag);
}

bool tf_announcement_read(uint64_t *tag, tf_slice packet)
{
    tf_reader r;
    tf_rd_init(&r, packet);
    if (tf_rd_u8(&r) != PACKET_TYPE) {
        return false;
    }
    *tag = tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK;
}
