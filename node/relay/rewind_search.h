/* Finds the one reader that `channel rewind` means. */
#ifndef TF_RELAY_REWIND_SEARCH_H
#define TF_RELAY_REWIND_SEARCH_H

#include "node/front/front.h"
#include "proto/map.h"

typedef struct tf_rewind_query {
    tf_slice pattern;
    tf_slice name;
    const tf_node_id *owner; /* unless NULL, only a cursor of this key is meant */
    const tf_slice *user;    /* unless NULL, only a session of this user */
} tf_rewind_query;

typedef struct tf_rewind_reader {
    bool is_session;
    uint64_t session; /* its id */
    tf_node_id owner; /* of a cursor */
    char description[TF_WHY_MAX];
} tf_rewind_reader;

/* Returns NULL, or a static text that says why no reader can be rewound. Puts the numbers of its channels into the map. */
const char *tf_rewind_search(const tf_front_host *host, const tf_rewind_query *query, tf_rewind_reader *out,
                             tf_map *channels);

#endif
