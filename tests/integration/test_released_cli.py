"""The last release's own tests of the commands and libraries pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import lib
import released_tests

SCRIPTS = """test_channel test_check test_cli test_config test_durable test_patterns test_remote
    test_blocking test_library_programs test_python""".split()
EXCLUSIONS = {}

lib.main(released_tests.define("integration", SCRIPTS, EXCLUSIONS))
