#include "paths/link_numbers.h"

#define TOLD_ENOUGH 8u
#define TABLE_BYTES (TF_ACK_RANGES_MAX * sizeof(tf_link_numbers_entry))

void tf_link_numbers_init(tf_link_numbers *numbers, const tf_mem *mem)
{
    *numbers = (tf_link_numbers){.mem = mem};
}

void tf_link_numbers_free(tf_link_numbers *numbers)
{
    tf_free(numbers->mem, numbers->many, TABLE_BYTES);
    tf_link_numbers_init(numbers, numbers->mem);
}

void tf_link_numbers_trim(tf_link_numbers *numbers)
{
    if (numbers->many != NULL && numbers->count <= TF_LINK_NUMBERS_INLINE) {
        memcpy(numbers->few, numbers->many, sizeof(numbers->few));
        tf_free(numbers->mem, numbers->many, TABLE_BYTES);
        numbers->many = NULL;
    }
}

static tf_link_numbers_entry *entries_of(tf_link_numbers *numbers)
{
    return numbers->many != NULL ? numbers->many : numbers->few;
}

/* Allocates the table if the inline entries are full. Returns the capacity. */
static size_t reserve(tf_link_numbers *numbers)
{
    if (numbers->many == NULL && numbers->count == TF_LINK_NUMBERS_INLINE) {
        numbers->many = tf_alloc(numbers->mem, TABLE_BYTES);
        if (numbers->many != NULL) {
            memcpy(numbers->many, numbers->few, sizeof(numbers->few));
        }
    }
    return numbers->many != NULL ? TF_ACK_RANGES_MAX : TF_LINK_NUMBERS_INLINE;
}

static void remove_at(tf_link_numbers *numbers, size_t i)
{
    tf_link_numbers_entry *entries = entries_of(numbers);
    memmove(&entries[i], &entries[i + 1], (numbers->count - i - 1) * sizeof(*entries));
    numbers->count--;
}

static void insert_at(tf_link_numbers *numbers, size_t i, uint64_t number)
{
    size_t capacity = reserve(numbers);
    if (i == capacity) {
        return;
    }
    if (numbers->count == capacity) {
        numbers->count--;
    }
    tf_link_numbers_entry *entries = entries_of(numbers);
    memmove(&entries[i + 1], &entries[i], (numbers->count - i) * sizeof(*entries));
    entries[i] = (tf_link_numbers_entry){.range = {.first = number, .last = number}};
    numbers->count++;
}

/* Puts number into the ranges; i: the first range that does not lie wholly above it. */
static void place(tf_link_numbers *numbers, size_t i, uint64_t number)
{
    tf_link_numbers_entry *entries = entries_of(numbers);
    bool joins_above = i > 0 && entries[i - 1].range.first == number + 1;
    bool joins_below = i < numbers->count && entries[i].range.last + 1 == number;
    if (joins_above && joins_below) {
        entries[i - 1].range.first = entries[i].range.first;
        entries[i - 1].told = 0;
        remove_at(numbers, i);
    } else if (joins_above) {
        entries[i - 1].range.first = number;
        entries[i - 1].told = 0;
    } else if (joins_below) {
        entries[i].range.last = number;
        entries[i].told = 0;
    } else {
        insert_at(numbers, i, number);
    }
}

bool tf_link_numbers_add(tf_link_numbers *numbers, tf_time now, uint64_t number)
{
    const tf_link_numbers_entry *entries = entries_of(numbers);
    bool in_order = numbers->count == 0 || entries[0].range.last + 1 == number;
    if (numbers->count == 0 || number > entries[0].range.last) {
        numbers->largest_at = now;
    }
    size_t i = 0;
    while (i < numbers->count && entries[i].range.first > number) {
        i++;
    }
    if (i == numbers->count || entries[i].range.last < number) {
        place(numbers, i, number);
    }
    return !in_order;
}

void tf_link_numbers_fill(tf_link_numbers *numbers, tf_time now, tf_packet_ack *ack)
{
    TF_ASSERT(numbers->count > 0);
    tf_link_numbers_entry *entries = entries_of(numbers);
    ack->delay = now - numbers->largest_at;
    ack->range_count = numbers->count;
    for (size_t i = numbers->count; i > 0; i--) {
        ack->ranges[i - 1] = entries[i - 1].range;
        entries[i - 1].told++;
        if (i > 1 && entries[i - 1].told >= TOLD_ENOUGH) {
            remove_at(numbers, i - 1);
        }
    }
    if (entries[0].told >= TOLD_ENOUGH) {
        entries[0].told = 0;
    }
}
