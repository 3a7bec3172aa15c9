"""The client, relay, mesh member, vehicle and depot of release 0.7 work with this build's (tests/compat/README.md)."""
# sanitizers only in: all
# takes long
import lib
import release_wire

lib.main(release_wire.tests("0.7"))
