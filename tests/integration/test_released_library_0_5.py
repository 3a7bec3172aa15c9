"""Release 0.5's own tests of the C and Python libraries pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import lib
import released_tests
import releases

SCRIPTS = ["test_blocking", "test_library_programs", "test_python"]
EXCLUSIONS = {}

lib.main(released_tests.define(releases.RELEASE_0_5, "integration", SCRIPTS, EXCLUSIONS))
