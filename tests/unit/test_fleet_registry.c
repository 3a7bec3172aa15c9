/* node/fleet/registry: the rules of invitations, names and keys. */
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"
#include "tests/unit/registry_requests.h"

#define EXPECT(request, outcome) ck_assert_str_eq(tf_registry_outcome_code(ask(request)), outcome)

static tf_rows *rows;
static int64_t now_ms;
static tf_registry_reserved reserved;
static tf_registry_peer peer;
static tf_registry_invitation invitation;

static void begin(void)
{
    tf_rows_free(rows);
    rows = tf_rows_new(tf_test_mem(), 1, 0);
    now_ms = 1000;
    reserved = (tf_registry_reserved){0};
}

static uint8_t bytes[TF_TABLE_REQUEST_MAX];
static tf_writer written;

static tf_writer *writer(void)
{
    tf_wr_init(&written, bytes, sizeof(bytes));
    return &written;
}

static tf_registry_outcome apply(void)
{
    return (tf_registry_outcome)tf_registry_rules().apply(rows, tf_slice_of(bytes, tf_wr_len(&written)), ++now_ms);
}

static tf_registry_outcome ask(tf_registry_request request)
{
    tf_registry_outcome outcome = tf_registry_request_check(&request);
    if (outcome != TF_REGISTRY_OK) {
        return outcome;
    }
    tf_registry_request_write(writer(), &request, reserved);
    return apply();
}

static bool holds(const char *name, uint32_t key)
{
    tf_node_id id = key_of(key);
    return tf_registry_find_name(rows, tf_slice_str(name), &peer) && tf_node_id_eq(&peer.key, &id);
}

START_TEST(ticket_admits_as_many_keys_as_it_has_uses)
{
    begin();
    EXPECT(enrolling(1, 1, "a"), "unknown_ticket");
    EXPECT(inviting(1, "", 2, "cars"), "ok");
    EXPECT(inviting(1, "", 2, "cars"), "ok"); /* a repetition adds no uses */
    EXPECT(enrolling(1, 1, "a"), "ok");
    EXPECT(enrolling(1, 1, "a"), "ok");
    EXPECT(enrolling(1, 2, "b"), "ok");
    EXPECT(enrolling(1, 3, "c"), "ticket_used");
    now_ms += DAY_MS;
    EXPECT(enrolling(1, 2, "renamed"), "ok");
    ck_assert(holds("b", 2) && tf_registry_peer_count(rows) == 2 && peer.groups.count == 1);
    ck_assert_str_eq(peer.groups.names[0], "cars");
    ck_assert_str_eq(peer.software, "twofold test");
    ck_assert(tf_registry_find_invitation(rows, peer.invitation, &invitation) && invitation.used == 2);
}
END_TEST

START_TEST(closed_ticket_names_the_cause)
{
    begin();
    tf_registry_request lasting = inviting(3, "", TF_REGISTRY_UNLIMITED, NULL);
    tf_registry_request forged = enrolling(3, 1, "a");
    lasting.lifetime_ms = UINT64_MAX;
    forged.hash[TF_REGISTRY_HASH_LEN - 1] = 1; /* the id is public, the rest of the hash is not */
    EXPECT(inviting(1, "", 1, NULL), "ok");
    now_ms += DAY_MS - 1;
    EXPECT(enrolling(1, 1, "a"), "ticket_expired");
    EXPECT(inviting(2, "", 1, NULL), "ok");
    EXPECT(revoking(2), "ok");
    EXPECT(revoking(9), "unknown_ticket");
    EXPECT(enrolling(2, 1, "a"), "ticket_revoked");
    EXPECT(enrolling(1, 1, "a"), "ticket_expired");
    EXPECT(lasting, "ok");
    now_ms = INT64_MAX - 9;
    EXPECT(forged, "unknown_ticket");
    EXPECT(enrolling(3, 1, "a"), "ok");
}
END_TEST

START_TEST(chosen_name_must_be_valid_and_unused)
{
    static const char *const invalid[] = {"",    "any", "ANY",     "..",
                                          "a/b", "a b", "group:x", "a2345678901234567890123456789012345678901"};
    begin();
    EXPECT(inviting(1, "", 9, NULL), "ok");
    for (size_t i = 0; i < sizeof(invalid) / sizeof(*invalid); i++) {
        EXPECT(enrolling(1, 1, invalid[i]), "name_invalid");
    }
    EXPECT(enrolling(1, 1, "car1"), "ok");
    EXPECT(enrolling(1, 2, "CAR1"), "name_taken");
    EXPECT(enrolling(1, 2, "car10"), "ok");
    EXPECT(removing("Car1"), "no_such_peer");
    EXPECT(removing("car1"), "ok");
    EXPECT(enrolling(1, 3, "Car1"), "name_taken");
    EXPECT(inviting(2, "boss", 1, NULL), "ok");
    EXPECT(enrolling(1, 3, "Boss"), "name_taken");
    EXPECT(revoking(2), "ok");
    EXPECT(enrolling(1, 3, "Boss"), "ok");
    reserved.requested = true;
    EXPECT(enrolling(1, 4, "depot"), "name_reserved");
    ck_assert(tf_registry_find_invitation(rows, revoking(1).invitation, &invitation) && invitation.used == 3);
}
END_TEST

START_TEST(invited_name_has_precedence)
{
    begin();
    EXPECT(inviting(1, "car1", 1, NULL), "ok");
    EXPECT(inviting(2, "car1", 1, NULL), "ok");
    EXPECT(inviting(3, "car3", 1, NULL), "ok");
    EXPECT(inviting(4, "any", 1, NULL), "name_invalid");
    EXPECT(inviting(4, "", 1, "a,b"), "name_invalid");
    reserved = (tf_registry_reserved){.invited = true};
    EXPECT(enrolling(1, 1, "x"), "name_reserved");
    reserved = (tf_registry_reserved){.requested = true};
    EXPECT(enrolling(1, 1, "not valid"), "ok");
    reserved.requested = false;
    EXPECT(enrolling(2, 2, ""), "name_taken");
    EXPECT(inviting(4, "CAR1", 1, NULL), "name_taken");
    EXPECT(enrolling(3, 1, ""), "key_enrolled");
    EXPECT(removing("car1"), "ok");
    EXPECT(enrolling(2, 2, ""), "ok");
    ck_assert(holds("car1", 2));
}
END_TEST

START_TEST(removed_key_needs_a_new_invitation_by_name)
{
    begin();
    EXPECT(inviting(1, "", 9, NULL), "ok");
    EXPECT(inviting(2, "spare", 1, NULL), "ok");
    EXPECT(enrolling(1, 1, "a"), "ok");
    EXPECT(removing("a"), "ok");
    EXPECT(enrolling(1, 1, "a"), "key_removed");
    EXPECT(enrolling(1, 1, "b"), "key_removed");
    EXPECT(enrolling(2, 1, ""), "key_removed");
    EXPECT(inviting(3, "", 1, NULL), "ok");
    EXPECT(enrolling(3, 1, "b"), "key_removed");
    EXPECT(inviting(4, "b", 1, NULL), "ok");
    EXPECT(enrolling(4, 1, ""), "ok");
    ck_assert(holds("b", 1) && !holds("a", 1) && !tf_registry_is_removed(rows, &peer.key));
    EXPECT(replacing(5, "a", NULL), "no_such_peer");
}
END_TEST

START_TEST(replacement_takes_the_name_and_groups)
{
    begin();
    tf_node_id old = key_of(1);
    tf_registry_request twice = replacing(2, "car", NULL);
    twice.uses = 2;
    EXPECT(replacing(2, "car", NULL), "no_such_peer");
    EXPECT(inviting(1, "car", 1, "cars"), "ok");
    EXPECT(enrolling(1, 1, ""), "ok");
    EXPECT(twice, "bad_request");
    EXPECT(replacing(2, "", NULL), "bad_request");
    EXPECT(replacing(2, "car", "new"), "ok");
    ck_assert(holds("car", 1));
    EXPECT(enrolling(2, 2, ""), "ok");
    ck_assert(holds("car", 2) && peer.groups.count == 2 && tf_registry_is_removed(rows, &old));
    EXPECT(enrolling(1, 1, ""), "key_removed");
    EXPECT(replacing(3, "car", "cars"), "ok");
    EXPECT(enrolling(3, 2, ""), "ok"); /* by the holder itself, which must not leave the ticket open */
    EXPECT(enrolling(3, 3, ""), "ticket_used");
    EXPECT(removing("car"), "ok");
    EXPECT(replacing(4, "car", NULL), "ok");
    EXPECT(enrolling(4, 3, ""), "ok");
    ck_assert(holds("car", 3) && peer.groups.count == 2 && tf_rows_count(rows, TF_KIND_HANDOVER) == 2);
}
END_TEST

START_TEST(expired_invitations_do_not_pile_up)
{
    char name[16];
    begin();
    for (uint32_t i = 0; i < TF_REGISTRY_CLOSED_MAX + 100; i++) {
        (void)snprintf(name, sizeof(name), "n%u", i);
        ck_assert(ask(inviting(i, name, 1, NULL)) == TF_REGISTRY_OK);
        now_ms += DAY_MS / 10;
    }
    ck_assert(tf_rows_count(rows, TF_KIND_OPEN) < 20 && tf_rows_count(rows, TF_KIND_NAME) < 20);
    ck_assert_uint_eq(tf_rows_count(rows, TF_KIND_CLOSED), TF_REGISTRY_CLOSED_MAX);
}
END_TEST

static size_t announce(uint32_t key, const char *address, tf_registry_relay *relays)
{
    tf_node_id id = key_of(key);
    tf_registry_registration_write(writer(), &id, tf_slice_str(address));
    ck_assert(apply() == TF_REGISTRY_OK);
    return tf_registry_relays(rows, now_ms, relays);
}

START_TEST(sharing_keeps_other_keys_for_one_registration)
{
    tf_registry_relay relays[TF_REGISTRY_RELAYS_MAX];
    const tf_node_id second = key_of(2);
    begin();
    tf_registry_sharing_write(writer(), &second);
    ck_assert(apply() == TF_REGISTRY_OK);
    ck_assert_uint_eq(announce(3, "a:1", relays), 1);
    ck_assert_uint_eq(announce(1, "a:1", relays), 1);
    ck_assert_uint_eq(announce(2, "a:1", relays), 2);
    ck_assert_uint_eq(announce(2, "a:1", relays), 1);
}
END_TEST

START_TEST(relay_list_follows_registrations)
{
    tf_registry_relay relays[TF_REGISTRY_RELAYS_MAX];
    char address[16];
    begin();
    ck_assert(announce(1, "b:1", relays) == 1 && announce(2, "a:1", relays) == 2 && relays[0].address[0] == 'a');
    ck_assert(announce(1, "c:1", relays) == 2 && announce(3, "c:1", relays) == 2 && announce(2, "", relays) == 1);
    now_ms += 8 * (int64_t)DAY_MS;
    ck_assert(announce(4, "d:1", relays) == 1);
    for (uint32_t i = 10; i < 110; i++) {
        (void)snprintf(address, sizeof(address), "h:%u", i);
        (void)announce(i, address, relays);
    }
    ck_assert(announce(5, "a:1", relays) == TF_REGISTRY_RELAYS_MAX && relays[0].address[0] == 'a');
    ck_assert(tf_rows_count(rows, TF_KIND_RELAY) < 100);
}
END_TEST

START_TEST(software_with_control_characters_is_dropped)
{
    begin();
    tf_registry_request request = enrolling(1, 1, "a");
    request.software = tf_slice_str("\033[2J");
    EXPECT(inviting(1, "", 1, NULL), "ok");
    EXPECT(request, "ok");
    ck_assert(holds("a", 1) && peer.software[0] == '\0');
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {ticket_admits_as_many_keys_as_it_has_uses,
                                  closed_ticket_names_the_cause,
                                  chosen_name_must_be_valid_and_unused,
                                  invited_name_has_precedence,
                                  removed_key_needs_a_new_invitation_by_name,
                                  replacement_takes_the_name_and_groups,
                                  expired_invitations_do_not_pile_up,
                                  sharing_keeps_other_keys_for_one_registration,
                                  relay_list_follows_registrations,
                                  software_with_control_characters_is_dropped,
                                  NULL};
    return tf_test_run("fleet/registry", tests);
}
