"""Release 0.3's own tests of the C and Python libraries pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import lib
import released_tests
import releases

SCRIPTS = ["test_blocking", "test_python"]
EXCLUSIONS = {}

lib.main(released_tests.define(releases.RELEASE_0_3, "integration", SCRIPTS, EXCLUSIONS))
