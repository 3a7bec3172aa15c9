"""Release 0.4's own command-line, library, MQTT and WebSocket tests pass with this build (tests/compat/README.md)."""
# takes long
# only in: all
import websocket  # noqa: F401

import lib
import released_tests
import releases

COMMANDS = "test_channel test_check test_cli test_config test_durable test_patterns test_remote".split()
LIBRARIES = ["test_blocking", "test_library_programs", "test_python"]
GATEWAYS = """test_mqtt_access test_mqtt_connect test_mqtt_publish test_mqtt_retained test_mqtt_sessions
    test_websocket_access test_websocket_frames test_websocket_tokens""".split()
EXCLUSIONS = {}

lib.main(released_tests.define(releases.RELEASE_0_4, "integration", COMMANDS + LIBRARIES, EXCLUSIONS)
         | released_tests.define(releases.RELEASE_0_4, "interop", GATEWAYS, EXCLUSIONS))
