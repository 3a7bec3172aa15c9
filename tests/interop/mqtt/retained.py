"""For the tests of retained messages."""
import machine


def retained(relay, topic_filter="#"):
    """As a dict. A message that is published after the subscription marks the end."""
    client, found = relay.raw().subscribe(topic_filter, "end", qos=1).publish("end"), {}
    while (message := client.receive()).topic != "end":
        assert message.retain and message.topic not in found, message
        found[message.topic] = message.payload.decode()
    client.close()
    return found


def trim(world, relay):
    """Removes all messages of the default channel."""
    machine.channel(world, relay.relay, "trim", "mqtt", "--before", str(2**62)).succeeds()
