"""The last release's own tests of the commands and libraries pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import lib
import released_tests

SCRIPTS = """test_channel test_check test_cli test_config test_durable test_patterns test_remote
    test_blocking test_library_programs test_python""".split()
STRUCT_API = "written_for_0_2.c uses the struct API, which is no longer installed"
KEEPS_DIALLING = "a client waits through a refusal of a key that was accepted before"
EXCLUSIONS = {
    "test_blocking:test_client_recovers_when_its_key_is_allowed_again": KEEPS_DIALLING,
    "test_check:test_warnings_do_not_fail": "a narrower section applies wherever it stands, so it causes no warning",
    "test_check:test_risks_of_a_fleet_are_named_with_their_remedy":
        "MQTT's channels have no default age, so check does not warn of one",
    "test_check:test_rights_that_leave_out_the_group_are_named":
        "it edits the word any in a printed file, whose lists now name only others",
    "test_durable:test_from_counts_when_there_is_no_position_and_others_have_their_own":
        "a new durable name starts at the first stored message, unless it asks for new ones",
    "test_library_programs:test_free_sends_what_the_last_ack_has_overtaken": STRUCT_API,
    "test_library_programs:test_free_gives_up_and_logs_what_it_discards": STRUCT_API,
    "test_library_programs:test_default_behavior_is_that_of_0_3": STRUCT_API,
    "test_library_programs:test_variable_restores_the_behavior_of_0_2": STRUCT_API,
    "test_python:test_refusals_follow_the_rights_of_each_reload":
        KEEPS_DIALLING + ", and serves again when a right returns",
    "test_remote:test_ambiguous_local_stays_a_name_and_the_suggested_form_works":
        "local names the relay on this machine, even with TWOFOLD_URI",
}

lib.main(released_tests.define("integration", SCRIPTS, EXCLUSIONS))
