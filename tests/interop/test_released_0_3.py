"""Release 0.3's own command-line, library and WebSocket tests pass with this build (tests/compat/README.md)."""
# takes long
# only in: all
import websocket  # noqa: F401

import lib
import released_tests
import releases

COMMANDS = """test_channel test_check test_cli test_cli_messages test_config test_durable test_patterns test_remote
    test_serve test_user_files""".split()
LIBRARIES = ["test_blocking", "test_python"]
WEBSOCKET = """test_websocket_access test_websocket_frames test_websocket_input test_websocket_peer_names
    test_websocket_programs test_websocket_room test_websocket_sends test_websocket_tokens""".split()
EXCLUSIONS = {"test_websocket_frames:test_refusals_of_frames_name_the_client_id":
              "0.3 refused attachments that 0.2 accepted, and they are accepted again"}

lib.main(released_tests.define(releases.RELEASE_0_3, "integration", COMMANDS + LIBRARIES, EXCLUSIONS)
         | released_tests.define(releases.RELEASE_0_3, "interop", WEBSOCKET, EXCLUSIONS))
