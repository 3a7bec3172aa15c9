#include "paths/link_marks.h"

static tf_link_mark *last_mark(tf_link_marks *marks)
{
    return &marks->marks[(marks->first + marks->count - 1) % TF_LINK_MARKS];
}

/* The fewer marks are free, the more each one takes, so that they cover any flight about evenly. */
static bool needs_mark(tf_link_marks *marks)
{
    size_t free = TF_LINK_MARKS - marks->count;
    return marks->count < TF_LINK_MARKS / 4 || last_mark(marks)->bytes * free * 3 >= marks->bytes + 1;
}

void tf_link_marks_add(tf_link_marks *marks, tf_time now, size_t frames, size_t bytes, bool deferred)
{
    if (needs_mark(marks)) {
        marks->count++;
        *last_mark(marks) = (tf_link_mark){0};
    }
    tf_link_mark *mark = last_mark(marks);
    marks->bytes += bytes;
    mark->frames += (uint32_t)frames;
    mark->bytes += (uint32_t)bytes;
    mark->flight = deferred ? 0 : (uint32_t)marks->bytes;
    mark->sent_at = (uint32_t)now;
}

/* Takes up to *frames off the oldest mark. True: that mark is complete, and times *sample. */
static bool confirm_oldest(tf_link_marks *marks, tf_time now, uint64_t *frames, tf_flight_sample *sample)
{
    TF_ASSERT(marks->count > 0);
    tf_link_mark *mark = &marks->marks[marks->first];
    uint32_t taken = *frames < mark->frames ? (uint32_t)*frames : mark->frames;
    uint32_t bytes = (uint32_t)((uint64_t)mark->bytes * taken / mark->frames);
    *frames -= taken;
    mark->frames -= taken;
    mark->bytes -= bytes;
    marks->bytes -= bytes;
    marks->unsampled += mark->flight != 0 ? bytes : 0;
    if (mark->frames > 0) {
        return false;
    }
    sample->sent_at = tf_link_marks_oldest_at(marks, now);
    sample->flight = mark->flight;
    marks->first = (marks->first + 1) % TF_LINK_MARKS;
    marks->count--;
    return mark->flight != 0;
}

bool tf_link_marks_confirm(tf_link_marks *marks, tf_time now, uint64_t frames, tf_flight_sample *sample)
{
    bool any = false;
    for (tf_flight_sample next = *sample; frames > 0;) {
        if (confirm_oldest(marks, now, &frames, &next)) {
            *sample = next;
            any = true;
        }
    }
    if (any) {
        sample->delivered = marks->unsampled;
        marks->unsampled = 0;
    }
    return any;
}

size_t tf_link_marks_oldest(const tf_link_marks *marks)
{
    return marks->count == 0 ? 0 : marks->marks[marks->first].bytes;
}

tf_time tf_link_marks_oldest_at(const tf_link_marks *marks, tf_time now)
{
    return marks->count == 0 ? TF_NEVER : now - (uint32_t)((uint32_t)now - marks->marks[marks->first].sent_at);
}
