#include "node/mesh/group_list.h"

#include "handshake/node_id.h"
#include "node/base/slice.h"
#include "node/base/text_in.h"

tf_err tf_group_line_read(tf_group_member *out, tf_slice *text)
{
    const tf_slice line = tf_slice_before(*text, '\n');
    if (line.len >= TF_GROUP_LINE_MAX) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (line.len == text->len) {
        return TF_ERR_AGAIN;
    }
    tf_group_member member = {.name = ""};
    const tf_slice key = tf_slice_before(line, ' ');
    if (key.len == line.len || tf_node_id_parse(&member.key, key) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    const tf_slice name = tf_slice_before(tf_slice_skip(line, key.len + 1), ' ');
    if (!tf_peer_name_is_valid(name)) {
        return TF_ERR_PEER_SYNTAX;
    }
    memcpy(member.name, name.data, name.len);
    *out = member;
    *text = tf_slice_skip(*text, line.len + 1);
    return TF_OK;
}

static bool is_repeated(const tf_group_list *list, const tf_group_member *member)
{
    for (size_t i = 0; i < list->count; i++) {
        if (memcmp(list->members[i].name, member->name, sizeof(member->name)) == 0) {
            return true;
        }
    }
    return tf_group_list_has(list, &member->key);
}

tf_err tf_group_list_read(tf_group_list *out, tf_slice *text)
{
    tf_group_list list = {.count = 0};
    tf_slice rest = *text;
    while (rest.len > 0 && rest.data[0] != '\n') {
        if (list.count == TF_GROUP_MEMBERS_MAX) {
            return TF_ERR_PEER_SYNTAX;
        }
        tf_group_member member;
        const tf_err err = tf_group_line_read(&member, &rest);
        if (err != TF_OK) {
            return err;
        }
        if (is_repeated(&list, &member)) {
            return TF_ERR_PEER_SYNTAX;
        }
        list.members[list.count++] = member;
    }
    if (rest.len == 0) {
        return TF_ERR_AGAIN;
    }
    *out = list;
    *text = tf_slice_skip(rest, 1);
    return TF_OK;
}

void tf_group_line_write(tf_writer *w, const tf_group_member *member)
{
    char key[TF_NODE_ID_TEXT_LEN + 1];
    tf_node_id_format(&member->key, key);
    tf_wr_bytes(w, tf_slice_of(key, TF_NODE_ID_TEXT_LEN));
    tf_wr_u8(w, ' ');
    tf_wr_bytes(w, TF_TEXT_IN(member->name));
    tf_wr_u8(w, '\n');
}

void tf_group_list_write(tf_writer *w, const tf_group_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        tf_group_line_write(w, &list->members[i]);
    }
    tf_wr_u8(w, '\n');
}

bool tf_group_list_has(const tf_group_list *list, const tf_node_id *key)
{
    for (size_t i = 0; i < list->count; i++) {
        if (tf_node_id_eq(&list->members[i].key, key)) {
            return true;
        }
    }
    return false;
}

const tf_group_member *tf_group_list_find(const tf_group_list *list, tf_slice name)
{
    for (size_t i = 0; i < list->count; i++) {
        if (tf_slice_eq(TF_TEXT_IN(list->members[i].name), name)) {
            return &list->members[i];
        }
    }
    return NULL;
}

bool tf_group_list_eq(const tf_group_list *a, const tf_group_list *b)
{
    return a->count == b->count && memcmp(a->members, b->members, a->count * sizeof(a->members[0])) == 0;
}
