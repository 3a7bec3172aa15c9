"""The last release's own WebSocket tests pass with this build (tests/compat/README.md)."""
# takes long
# only in: ci extra
import websocket  # noqa: F401

import lib
import released_tests

SCRIPTS = """test_websocket_access test_websocket_frames test_websocket_input test_websocket_peer_names
    test_websocket_programs test_websocket_room test_websocket_sends test_websocket_tokens""".split()
EXCLUSIONS = {"test_websocket_frames:test_refusals_of_frames_name_the_client_id":
              "0.3 refused attachments that 0.2 accepted, and they are accepted again"}

lib.main(released_tests.define("interop", SCRIPTS, EXCLUSIONS))
