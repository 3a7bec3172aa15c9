/* A group's list and a member's announcement. Each parser gets the whole input. */
#include "node/mesh/announcement.h"
#include "node/mesh/group_list.h"
#include "tests/fuzz/fuzz.h"

static void run_list(tf_slice in)
{
    tf_group_list list;
    tf_slice rest = in;
    const tf_err err = tf_group_list_read(&list, &rest);
    if (err != TF_OK) {
        TF_ASSERT(rest.len == in.len);
        TF_ASSERT(err == TF_ERR_PEER_SYNTAX || (err == TF_ERR_AGAIN && in.len < TF_GROUP_TEXT_MAX));
        return;
    }
    for (size_t i = 0; i < list.count; i++) {
        TF_ASSERT(tf_peer_name_is_valid(tf_slice_str(list.members[i].name)));
        for (size_t earlier = 0; earlier < i; earlier++) {
            TF_ASSERT(!tf_node_id_eq(&list.members[i].key, &list.members[earlier].key));
            TF_ASSERT(strcmp(list.members[i].name, list.members[earlier].name) != 0);
        }
    }
    tf_group_list again;
    for (size_t len = 0; len < in.len - rest.len; len += 1 + len / 8) {
        tf_slice part = tf_slice_of(in.data, len);
        TF_ASSERT(tf_group_list_read(&again, &part) == TF_ERR_AGAIN);
    }
    uint8_t bytes[TF_GROUP_TEXT_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_group_list_write(&w, &list);
    rest = tf_slice_of(bytes, tf_wr_len(&w));
    TF_ASSERT(tf_group_list_read(&again, &rest) == TF_OK && rest.len == 0 && tf_group_list_eq(&list, &again));
}

static void run_announcement(tf_slice in)
{
    uint64_t tag = 0;
    uint8_t packet[TF_ANNOUNCEMENT_LEN];
    if (tf_announcement_read(&tag, in)) {
        tf_announcement_write(tag, packet);
        TF_ASSERT(tf_slice_eq(in, tf_slice_of(packet, sizeof(packet))));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    run_list(tf_slice_of(data, size));
    run_announcement(tf_slice_of(data, size));
    return 0;
}
