"""The last release's own MQTT and WebSocket tests pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import websocket  # noqa: F401

import lib
import released_tests

SCRIPTS = """test_mqtt_access test_mqtt_connect test_mqtt_publish test_mqtt_retained test_mqtt_sessions
    test_websocket_access test_websocket_frames test_websocket_tokens""".split()
EXCLUSIONS = {"test_websocket_frames:test_variable_restores_the_frames_of_0_2": "TWOFOLD_COMPAT is gone"}

lib.main(released_tests.define("interop", SCRIPTS, EXCLUSIONS))
