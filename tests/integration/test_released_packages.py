"""A sample of the last release's own tests of Go, Rust and Node passes with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import language_packages
import lib
import released_tests
import releases

SCRIPT = "tests/integration/test_language_packages.py"
LANGUAGES = "go", "rust", "node"
IN_EACH_LANGUAGE = """bad_request_fails_alone message_arrives_unchanged_with_its_fields gap_and_takeover_are_reported
    next_process_sends_the_spool_and_reports_a_late_refusal concurrent_use_follows_the_language
    durable_consumer_continues_and_restarts_after_finished_messages
    object_is_served_again_after_a_restart_and_no_call_repeats""".split()
CASES = {"test_ticket_enrolls_and_an_unknown_key_is_refused", "test_lent_object_is_called_and_dropped_by_each_language",
         *(f"test_{case}_in_{language}" for case in IN_EACH_LANGUAGE for language in LANGUAGES)}


def run_sample(source):
    """The release's helper would prefer Debian's C compiler and Node.js."""
    helper = source / "tests/integration/language_packages.py"
    before, after = helper.read_text("utf-8").split('"/usr/bin:/bin:" + os.environ["PATH"]')
    helper.write_text(before + repr(language_packages.search_path()) + after, "utf-8")
    released_tests.run_cases(source / SCRIPT, CASES)


def test_released_packages_run_on_this_library(world):
    run_sample(released_tests.extract(world))


def test_released_programs_run_on_these_packages(world):
    run_sample(released_tests.extract(world, ("python", *LANGUAGES)))


releases.allow_build_time(globals())  # each compiles the three packages
lib.main(globals())
