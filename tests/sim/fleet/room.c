/* Another program writes to the vehicles' cards. Checks what a relay beside it accepts, and what it leaves free. */
#include <inttypes.h>

#include "tests/sim/fleet/fleet.h"

/* The program is a system's journal. It leaves some of the card free, and deletes its files when they reach a limit. */
#define WRITE_PERIOD (2 * TF_SECOND)
#define WRITE_BYTES (UINT64_C(128) * KIB)
#define JOURNAL_BYTES (UINT64_C(3072) * KIB)
#define KEPT_FREE (UINT64_C(512) * KIB) /* with a write, half of the tenth that a connected vehicle keeps free */

/* After one of these, a vehicle may have had to keep a large backlog. */
#define STALLS ((INTERRUPTS & ~(BIT(NEW_KEY) | BIT(RESTART))) | BIT(MAY_NOT_WRITE) | BIT(CLOSED_CHANNEL))

static bool has_stayed_connected(const vehicle *v)
{
    return (fleet_circumstances(v->fleet, v->name) & STALLS) == 0;
}

static void write_journal(vehicle *v)
{
    machine *m = &v->machine;
    const uint64_t free_bytes = machine_free_bytes(m);
    world_log("%s has %" PRIu64 " KiB free, and a journal of %" PRIu64, m->label, free_bytes / KIB, m->taken / KIB);
    if (m->taken >= JOURNAL_BYTES) {
        machine_set_taken(m, 0);
    } else if (free_bytes >= KEPT_FREE + WRITE_BYTES) {
        machine_set_taken(m, m->taken + WRITE_BYTES);
    } else if (has_stayed_connected(v)) {
        found(CARD_TAKEN, fleet_circumstances(v->fleet, v->name), "%s has %" PRIu64 " bytes free", m->label,
              free_bytes);
    }
}

void room_tick(fleet *f)
{
    if (!HAS(f->plan->setup, SHARED_CARDS) || world_now() < f->shift.write_at) {
        return;
    }
    f->shift.write_at = world_now() + WRITE_PERIOD;
    for (EACH_VEHICLE(v, f)) {
        write_journal(v);
    }
}

/* The journal leaves KEPT_FREE, so a channel that has taken over half of that holds more than the room. */
static bool has_large_backlog(const fleet *f, const message *m)
{
    uint64_t backlog = 0;
    for (uint32_t number = f->shift.first_message; &f->ledger.messages[number] < m; number++) {
        const message *earlier = &f->ledger.messages[number];
        bool is_waiting =
            earlier->vehicle == m->vehicle && streams[earlier->stream].channel == streams[m->stream].channel;
        for (unsigned i = 0; i < f->depot_count; i++) {
            const tf_time arrived_at = f->depots[i].backend.arrivals[number];
            is_waiting = is_waiting && (arrived_at == 0 || arrived_at > m->sent_at);
        }
        backlog += is_waiting ? earlier->size : 0;
    }
    return backlog > KEPT_FREE / 2;
}

/* MQTT keeps a client's order, so a message also waits for the sensors' earlier ones. */
static bool waited_for_large_channel(const fleet *f, const message *m, tf_time until)
{
    for (const message *at = &f->ledger.messages[f->shift.first_message]; at <= m; at++) {
        const bool is_of_sensors =
            at->vehicle == m->vehicle && streams[at->stream].direction == UP && !IS_RECORDED(at->stream);
        const bool waited_as_long = at->acked_at == m->acked_at || at->acked_at + PROMPT >= until;
        if (is_of_sensors && waited_as_long && has_large_backlog(f, at)) {
            return true;
        }
    }
    return false;
}

static void check_ack(const fleet *f, uint32_t number)
{
    const message *m = &f->ledger.messages[number];
    const vehicle *v = &f->vehicles[m->vehicle];
    const bool has_lost_connection =
        v->machine.relay == NULL || v->machine.is_draining || m->sent_at < v->machine.started_at;
    if (streams[m->stream].direction == DOWN || streams[m->stream].qos == 0 || v->role != MEMBER ||
        has_lost_connection) {
        return;
    }
    const tf_time waited = (m->acked_at != 0 ? m->acked_at : world_now()) - m->sent_at;
    if (waited <= PROMPT) {
        return;
    }
    const bool is_large = IS_RECORDED(m->stream) || waited_for_large_channel(f, m, m->sent_at + waited);
    if (!is_large || has_stayed_connected(v)) {
        found(is_large ? CONNECTED_REFUSES : QUIET_REFUSED, traffic_circumstances(f, m) | BIT(AT_VEHICLE),
              "%s had no ack for %.1f s", ledger_describe(&f->ledger, number), (double)waited / TF_SECOND);
    }
}

void room_check_acks(const fleet *f)
{
    if (!HAS(f->plan->setup, SHARED_CARDS) || HAS(f->shift.so_far, STORM)) { /* a storm has disk faults */
        return;
    }
    for (uint32_t number = f->shift.first_message; number <= f->ledger.last; number++) {
        check_ack(f, number);
    }
}
