"""The last release's own command-line tests pass with this build (tests/compat/README.md)."""
# takes long
# only in: ci extra
import lib
import released_tests

SCRIPTS = """test_channel test_check test_cli test_cli_messages test_config test_durable test_patterns test_remote
    test_serve test_user_files""".split()
EXCLUSIONS = {}

lib.main(released_tests.define("integration", SCRIPTS, EXCLUSIONS))
