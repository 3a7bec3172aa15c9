"""The last release's own MQTT and WebSocket tests pass with this build (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import websocket  # noqa: F401

import lib
import released_tests

SCRIPTS = """test_mqtt_access test_mqtt_connect test_mqtt_publish test_mqtt_retained test_mqtt_sessions
    test_websocket_access test_websocket_frames test_websocket_tokens""".split()
NO_CHANNELS = "without access rules, a token that names no channel has no rights"
EXCLUSIONS = {
    "test_mqtt_publish:test_final_refusals": "write no longer includes manage, which closing a channel needs",
    "test_websocket_frames:test_variable_restores_the_frames_of_0_2": "TWOFOLD_COMPAT is gone",
    "test_websocket_tokens:test_token_command_finds_the_system_service": NO_CHANNELS,
    "test_websocket_tokens:test_token_command_signs_as_the_relay_expects": NO_CHANNELS,
}

lib.main(released_tests.define("interop", SCRIPTS, EXCLUSIONS))
