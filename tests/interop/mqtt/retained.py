"""For the tests of retained messages."""
import machine


def retained(relay, topic_filter="#", live=False):
    """As a dict. One marker shows that the relay has read the earlier messages, and another ends the list.

    With `live`, messages may be published meanwhile. They are not part of the list."""
    client, found = relay.raw().subscribe("end", qos=1).publish("end"), {}
    client.receive("end")
    client.subscribe(topic_filter, qos=1).publish("end")
    while (message := client.receive()).topic != "end":
        if live and not message.retain:
            continue
        assert message.retain and message.topic not in found, message
        found[message.topic] = message.payload.decode()
    client.close()
    return found


def trim(world, relay):
    """Removes all messages of the default channel."""
    machine.channel(world, relay.relay, "trim", "mqtt", "--before", str(2**62)).succeeds()
